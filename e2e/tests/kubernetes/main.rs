//! Tests of the product on a real Kubernetes with three nodes, used as a user does: with helm, kubectl, etcdctl, and
//! under faults. `cargo xtask e2e [filter]` runs them. Otherwise they are ignored, because they need the test bed.
//!
//! Two beds share the modules (`e2e/xtask/src/e2e.rs`). On each, the tests run one after another in the order of their
//! modules' names. The Kubernetes of the second bed keeps its state in Althing, which `j_storage` needs.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failing step is the test's failure; real things take real time"
)]

mod a_install;
mod a_quickstart;
mod b_scale;
mod c_faults;
mod d_operator_killed;
mod e_bad_input;
mod f_observability;
mod f_otlp;
mod fixtures;
mod g_shards;
mod h_upkeep;
mod handed_on;
mod i_surroundings;
mod j_storage;
mod k_certificates;
mod l_day_two;
mod l_deletion;
mod l_hosted;
mod l_migration;
mod l_orderly_stop;
mod l_runbooks;
mod l_tenants;
mod l_way_out;
mod m_charts;
mod m_init_step;
mod m_lost_data;
mod m_pools;
mod m_promotion;
mod m_tutorials;
mod m_whole_cluster;
mod moved_backups;
mod n_pictures;
mod p_ipv6;
mod shared_state;
