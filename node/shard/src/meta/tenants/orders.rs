//! Orders are recorded under the keyspace's name, so that one that is given again finds itself spent, also by a former tenant.

use super::{DepartureState, OrderOutcome, OrderRecord, TenantChange, TenantError, TenantMap, TenantState};
use crate::map::KeyspaceId;
use crate::meta::intent::check_name;

/// Beyond so many, the oldest is forgotten. Every member keeps them in memory.
const ORDERS_MAX: usize = 20_000;
/// Longest id or holder of an order, and longest key of a load.
const TEXT_BYTES_MAX: usize = 128;

pub(super) fn check_text(field: &str, text: &str) -> Result<(), TenantError> {
    if (1..=TEXT_BYTES_MAX).contains(&text.len()) {
        return Ok(());
    }
    Err(TenantError::Invalid(format!(
        "{field} must have 1 to {TEXT_BYTES_MAX} bytes"
    )))
}

impl TenantMap<'_> {
    /// Records an order, or lets its holder end it, which cancels its load. The change is empty if it is spent, or another's.
    ///
    /// # Errors
    /// If a text is empty or too long.
    pub fn put_order(
        self,
        keyspace: &str,
        id: &str,
        holder: &str,
        outcome: Option<OrderOutcome>,
    ) -> Result<TenantChange, TenantError> {
        check_name(keyspace)?;
        check_text("id", id)?;
        check_text("holder", holder)?;
        let mut change = TenantChange::default();
        match self.rows.order(keyspace, id) {
            None => {
                if self.rows.orders().len() >= ORDERS_MAX
                    && let Some(oldest) = self.rows.orders().min_by_key(|order| order.version)
                {
                    change.remove_order(oldest);
                }
                // The keys of a tenant that has left stay for a while, and its return does not replace them.
                let has_left = self
                    .departure(keyspace)?
                    .is_some_and(|left| left.state != DepartureState::Frozen);
                change.put_order(&OrderRecord {
                    keyspace: keyspace.to_owned(),
                    id: id.to_owned(),
                    holder: holder.to_owned(),
                    outcome,
                    replaces: self.state.keyspace(keyspace).map(|(id, _)| id).filter(|_| !has_left),
                    version: self.state.version,
                });
            }
            Some(order) if order.holder == holder && order.outcome.is_none() && outcome.is_some() => {
                change.put_order(&OrderRecord {
                    outcome,
                    ..order.clone()
                });
                let load = self.load_into(keyspace);
                if let Some((load, _)) = load.filter(|(_, load)| load.order.as_deref() == Some(id)) {
                    self.check_unprepared(keyspace)?;
                    self.discard(load, TenantState::Discarded, &mut change);
                }
            }
            Some(_) => {}
        }
        Ok(change)
    }

    /// The order, if it may still replace this keyspace.
    pub(super) fn open_order(
        &self,
        keyspace: &str,
        id: &str,
        replaces: Option<KeyspaceId>,
    ) -> Result<&OrderRecord, TenantError> {
        let order = self.rows.order(keyspace, id);
        let open = order.filter(|order| order.outcome.is_none() && order.replaces == replaces);
        open.ok_or_else(|| spent(keyspace, id))
    }
}

pub(super) fn spent(keyspace: &str, id: &str) -> TenantError {
    TenantError::Invalid(format!(
        "the order {id:?} for keyspace {keyspace:?} is not open for its present state; nothing was changed. Order again with \
         another name for the saved keys"
    ))
}
