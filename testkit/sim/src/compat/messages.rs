//! The released message types, and the probe that receives them.

#![allow(missing_docs)]

use std::fmt;

use anyhow::Result;
use bytes::Bytes;
use controller::node::{MetadataRead, Reply};
use protocol::{ApiKey, Offset, ResponseBody};
use replication::time::Instant;

use crate::network::{self, Network};
use crate::{
    Address, HoldId, MessageBody, MessageKind, RpcOutcome, RpcRequest, SimMessage, SimProbe,
    Simulation,
};

/// Defines an enum with the variants of its successor, and the conversions between the two.
macro_rules! released {
    ($(#[$meta:meta])* $old:ident => $new:ident {
        $($name:ident $(($($field:ident: $type:ty),*))? => $successor:ident,)*
    }) => {
        $(#[$meta])*
        pub enum $old { $($name $(($($type),*))?,)* }

        impl From<$old> for $new {
            fn from(old: $old) -> Self {
                match old { $($old::$name $(($($field),*))? => Self::$successor $(($($field.into()),*))?,)* }
            }
        }

        impl From<$new> for $old {
            fn from(new: $new) -> Self {
                match new { $($new::$successor $(($($field),*))? => Self::$name $(($($field.into()),*))?,)* }
            }
        }
    };
}

released! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    Kind => MessageKind {
        Raft => Raft,
        Vote => Vote,
        Call(api: ApiKey) => Call,
        CallAnswer(api: ApiKey) => CallResponse,
        MetadataRead => MetadataRead,
        MetadataAnswer => MetadataResponse,
        Request(api: ApiKey) => Request,
        Response(api: ApiKey) => Response,
        Close => Close,
    }
}

released! {
    #[derive(Clone, Debug)]
    Payload => MessageBody {
        Raft(bytes: Bytes) => Raft,
        Request(rpc: u64, request: RpcRequest) => Request,
        Answer(rpc: u64, response: RpcResponse) => Response,
        Close(rpc: u64) => Close,
    }
}

#[derive(Clone, Debug)]
pub enum RpcResponse {
    Kafka(ResponseBody),
    Silent,
    Broken,
    Call(Reply),
    Read { read: MetadataRead, high_watermark: Offset },
}

impl From<RpcResponse> for RpcOutcome {
    fn from(response: RpcResponse) -> Self {
        match response {
            RpcResponse::Kafka(body) => Self::Kafka(body),
            RpcResponse::Silent => Self::Silent,
            RpcResponse::Broken => Self::Broken,
            RpcResponse::Call(reply) => Self::Call(reply.into()),
            RpcResponse::Read { read, high_watermark } => Self::Read { read, high_watermark },
        }
    }
}

impl From<RpcOutcome> for RpcResponse {
    fn from(response: RpcOutcome) -> Self {
        match response {
            RpcOutcome::Kafka(body) => Self::Kafka(body),
            RpcOutcome::Silent => Self::Silent,
            RpcOutcome::Broken => Self::Broken,
            RpcOutcome::Call(reply) => Self::Call(reply.into()),
            RpcOutcome::Read { read, high_watermark } => Self::Read { read, high_watermark },
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        MessageKind::from(*self).fmt(f)
    }
}

impl Payload {
    pub fn rpc(&self) -> Option<u64> {
        MessageBody::from(self.clone()).rpc()
    }
}

#[derive(Clone, Debug)]
pub struct Envelope {
    pub from: Address,
    pub to: Address,
    pub kind: Kind,
    pub payload: Payload,
}

impl From<Envelope> for SimMessage {
    fn from(Envelope { from, to, kind, payload }: Envelope) -> Self {
        Self { from, to, kind: kind.into(), payload: payload.into() }
    }
}

impl From<SimMessage> for Envelope {
    fn from(SimMessage { from, to, kind, payload }: SimMessage) -> Self {
        Self { from, to, kind: kind.into(), payload: payload.into() }
    }
}

#[derive(Debug)]
pub enum Delivery {
    Arrives(Instant, Envelope),
    Lost,
    Held,
}

fn released_delivery(delivery: network::Delivery) -> Delivery {
    match delivery {
        network::Delivery::Arrives(at, message) => Delivery::Arrives(at, (*message).into()),
        network::Delivery::Lost => Delivery::Lost,
        network::Delivery::Held => Delivery::Held,
    }
}

/// The released form of [`SimProbe`].
pub trait Probe: Send {
    fn on_send(&mut self, simulation: &Simulation, message: &Envelope);
    fn on_held(&mut self);
    fn on_arrival_known(&mut self, message: &Envelope, at: Instant);
    fn after_step(&mut self, simulation: &Simulation) -> Result<()>;
}

struct ReleasedProbe(Box<dyn Probe>);

impl SimProbe for ReleasedProbe {
    fn on_send(&mut self, simulation: &Simulation, message: &SimMessage) {
        self.0.on_send(simulation, &message.clone().into());
    }

    fn on_held(&mut self) {
        self.0.on_held();
    }

    fn on_arrival_known(&mut self, message: &SimMessage, at: Instant) {
        self.0.on_arrival_known(&message.clone().into(), at);
    }

    fn after_step(&mut self, simulation: &Simulation) -> Result<()> {
        self.0.after_step(simulation)
    }
}

#[doc(hidden)]
impl Simulation {
    pub fn try_response(&mut self, rpc: u64) -> Option<RpcResponse> {
        self.take_response(rpc).map(Into::into)
    }

    pub fn set_probe(&mut self, probe: Box<dyn Probe>) {
        self.attach_probe(Box::new(ReleasedProbe(probe)));
    }
}

#[doc(hidden)]
impl Network {
    pub fn send(&mut self, now: Instant, envelope: Envelope) -> Delivery {
        released_delivery(self.route(now, Box::new(envelope.into())))
    }

    pub fn release(&mut self, now: Instant, id: HoldId) -> Vec<Delivery> {
        self.release_held(now, id).into_iter().map(released_delivery).collect()
    }

    pub fn is_blocked(&self, envelope: &Envelope) -> bool {
        self.blocks(&envelope.clone().into())
    }
}

#[doc(hidden)]
impl RpcRequest {
    pub fn kind(&self) -> Kind {
        self.request_kind().into()
    }

    pub fn answer_kind(&self) -> Kind {
        self.response_kind().into()
    }
}
