//! Keeps one copy of each value, so that comparing, hashing and copying a value cost one word.
//!
//! Millions of cluster states are combinations of far fewer states of a log, a replica or the
//! controller. Those stay allocated until the process exits.

use std::hash::{Hash, Hasher};
use std::ops::Deref;

use foldhash::HashMap;
use parking_lot::Mutex;

use crate::shape::{Describe, Shape, ShapeBuilder};

/// A value in a [`Pool`].
pub(crate) struct Shared<T: 'static>(&'static (Shape, T));

impl<T> Shared<T> {
    pub(crate) fn shape(self) -> &'static Shape {
        &self.0.0
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Shared<T> {}

impl<T> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl<T> Eq for Shared<T> {}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        std::ptr::hash(self.0, hasher);
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0.1
    }
}

/// Values are the same if they have the same description.
pub(crate) struct Pool<T: 'static>(Mutex<HashMap<Shape, Shared<T>>>);

impl<T> Default for Pool<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Describe> Pool<T> {
    pub(crate) fn share(&self, value: T) -> Shared<T> {
        self.share_apart(value, |_| ())
    }

    /// Also keeps values apart that differ in `more`, which does not become part of their shape.
    pub(crate) fn share_apart(&self, value: T, more: impl FnOnce(&mut ShapeBuilder)) -> Shared<T> {
        let shape = Shape::of(|shape| value.describe(shape));
        let key = Shape::of(|key| {
            key.value(&shape);
            more(key);
        });
        *self.0.lock().entry(key).or_insert_with(|| Shared(Box::leak(Box::new((shape, value)))))
    }
}
