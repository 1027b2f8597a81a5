//! The CEL rules of both kinds, compiled once.
//!
//! `validate_cel`, which the derives generate, builds the schema and parses every rule in each call. `althing up`
//! validates its clusters ten times a second, and in an unoptimised build that alone would keep a core busy.

use std::sync::LazyLock;

use kube::CustomResourceExt;
use kube::core::cel::{CompiledSchema, Validator, compile_schema};
use serde::Serialize;

use crate::ShardLayout;
use crate::raft_cluster::RaftCluster;
use crate::validated::Problem;

/// The rules of a `RaftCluster`.
pub(crate) static CLUSTER: LazyLock<CompiledSchema> = LazyLock::new(compile::<RaftCluster>);
/// The rules of a `ShardLayout`.
pub(crate) static LAYOUT: LazyLock<CompiledSchema> = LazyLock::new(compile::<ShardLayout>);

fn compile<T: CustomResourceExt>() -> CompiledSchema {
    let definition = serde_json::to_value(T::crd()).expect("invariant: a definition can be written as JSON");
    compile_schema(&definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"])
}

/// The rules that an object breaks, in the order of its fields.
pub(crate) fn broken(rules: &CompiledSchema, object: &impl Serialize) -> Vec<Problem> {
    let object = serde_json::to_value(object).expect("invariant: a resource can be written as JSON");
    let Err(errors) = Validator::new().validate_compiled(rules, &object, None) else {
        return Vec::new();
    };
    let mut problems: Vec<Problem> = errors
        .into_vec()
        .into_iter()
        .map(|error| Problem {
            path: error.field_path,
            message: error.message,
        })
        .collect();
    // The compiled schema keeps fields in a hash map, so their order differs from run to run.
    problems.sort_by(|one, other| one.path.cmp(&other.path));
    problems
}
