//! The simulator as the page's source, with the files that the user named on the command line.

use anyhow::Result;
use scenarios::file::ScenarioFile;
use testkit::real::control::Site;

use crate::Course;

/// Returns the lab on the simulator, for [`Course::new`] with these arguments.
///
/// # Errors
/// As [`Course::new`].
pub fn simulator_site(start: Option<ScenarioFile>, lessons: Vec<ScenarioFile>) -> Result<Site> {
    Course::new(start, lessons).map(course_site)
}

/// Returns the lab on the simulator, for this course.
pub fn course_site(mut course: Course) -> Site {
    super::site(Box::new(move |request| course.handle(request)))
}
