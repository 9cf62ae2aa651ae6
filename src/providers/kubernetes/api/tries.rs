//! Names for the objects that do a step's work, such as a Job. Their names are derived from the run and the step, so that
//! a crash never creates a second one. A failed one stays as a record, so a retry needs the next name.

use std::time::Instant;

use kube::api::DynamicObject;
use kube::core::ApiResource;

use super::cluster::Cluster;
use super::markers;
use super::object::ObjectRef;
use crate::sdk::hex::sha256_prefix;
use crate::sdk::traits::{ActionContext, ActionResult};

/// Each is read at every poll.
const MAX_TRIES: u32 = 10;

/// The objects of one step.
pub(crate) struct Tries<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) resource: ApiResource,
    /// The namespace, and the beginning of each name.
    pub(crate) prefix: ObjectRef,
    /// True for an object that has failed in such a way that another may follow it.
    pub(crate) may_be_followed: fn(&DynamicObject) -> bool,
}

/// The state of a step's objects.
pub(crate) enum Tried {
    /// There is none. The first would have this name.
    Nothing(ObjectRef),
    Newest {
        object: Box<DynamicObject>,
        /// The name for a new one, if this one may be followed.
        next: Option<ObjectRef>,
    },
}

impl Tries<'_> {
    fn object_ref(&self, context: &ActionContext, number: u32) -> ObjectRef {
        let token = match number {
            1 => markers::short_token(context),
            _ => sha256_prefix(format!("{}/{number}", markers::token(context)), 5),
        };
        ObjectRef { namespace: self.prefix.namespace.clone(), name: format!("{}-{token}", self.prefix.name) }
    }

    pub(crate) async fn fetch(&self, context: &ActionContext, deadline: Instant) -> ActionResult<Tried> {
        let (mut newest, mut newest_number) = (None, 0);
        for number in 1..=MAX_TRIES {
            match self.cluster.find(&self.resource, &self.object_ref(context, number), deadline).await? {
                Some(object) => {
                    markers::check_owner(context, &self.resource.kind, &object)?;
                    if !(self.may_be_followed)(&object) {
                        return Ok(Tried::Newest { object: Box::new(object), next: None });
                    }
                    (newest, newest_number) = (Some(object), number);
                }
                // Somebody may have deleted a failed one, while a later one runs.
                None if number < context.attempt => {}
                None => break,
            }
        }
        let next = self.object_ref(context, newest_number + 1);
        Ok(match newest {
            None => Tried::Nothing(next),
            Some(object) => {
                Tried::Newest { object: Box::new(object), next: (newest_number < MAX_TRIES).then_some(next) }
            }
        })
    }
}
