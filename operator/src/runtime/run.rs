//! Starts the operator's parts: leader election, controllers, HTTP server, signals.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use althing_admin::client::AdminConnector;
use althing_crds::{
    KeyspaceMigration, RaftBackup, RaftBackupSchedule, RaftCluster, RaftRecovery, RaftRestore, ShardLayout, names,
};
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::{DeserializeGuard, NamespaceResourceScope, PartialObjectMeta};
use kube::runtime::controller::{self, Controller};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::utils::Backoff;
use kube::runtime::{WatchStreamExt, predicates, reflector, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use serde::de::DeserializeOwned;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::backup::{self, Run, schedule};
use crate::certificates::readers;
use crate::cluster::apply::namespace_of;
use crate::cluster::{self, platform};
use crate::context::Context;
use crate::error::Error;
use crate::metrics::Metrics;
use crate::runtime::fair_queue::FairQueue;
use crate::runtime::health::Health;
use crate::runtime::leader_election::Election;
use crate::runtime::watch_store::{Summary, WatchStore};
use crate::runtime::{serve, turn};
use crate::settings::Settings;
use crate::{layout, pool, recovery};

/// After an error of a single watch.
pub(crate) const WATCH_RETRY: FlatBackoff = FlatBackoff(Duration::from_secs(1));
/// After an error of any watch of a controller. It pauses them all, and a restart of the API server fails each twice.
pub(crate) const CONTROLLER_RETRY: FlatBackoff = FlatBackoff(Duration::from_millis(300));

/// kube's default grows to half a minute for each error, so a short outage would hide changes and revocations for minutes.
pub(crate) struct FlatBackoff(Duration);

impl Iterator for FlatBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(self.0)
    }
}

impl Backoff for FlatBackoff {
    fn reset(&mut self) {}
}

/// Why the process ends.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    /// There is no connection to the API server.
    #[error("cannot reach the API server: {0}; in a pod it needs its service account, elsewhere a kubeconfig")]
    Client(kube::Error),
    /// The operator runs neither in a pod nor with a kubeconfig.
    #[error("cannot tell where the API server is: {0}")]
    Config(kube::config::InferConfigError),
    /// The client of the members cannot be created.
    #[error("cannot set up the client for nodes: {0}")]
    Admin(String),
    /// The HTTP port cannot be opened.
    #[error("cannot serve on {address}: {source}")]
    Listen {
        address: std::net::SocketAddr,
        source: std::io::Error,
    },
    /// The signal handlers cannot be installed.
    #[error("cannot listen for signals: {0}")]
    Signals(std::io::Error),
    /// The lease is lost. The process ends, so that it cannot act beside its successor.
    #[error("leadership is lost: {0}")]
    Lease(String),
    /// The event stream of a controller has ended.
    #[error("a controller ended by itself")]
    Ended,
}

/// Runs until a signal, or until leadership is lost.
pub(crate) async fn run(settings: Settings) -> Result<(), RunError> {
    let mut terminate = signal(SignalKind::terminate()).map_err(RunError::Signals)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(RunError::Signals)?;
    let (stop, stopped) = watch::channel(false);
    let mut registry = Registry::default();
    let metrics = Metrics::new(&mut registry);
    let registry = Arc::new(registry);
    crate::runtime::telemetry::start(&settings, Arc::clone(&registry));
    let listener = serve::listen(settings.listen)
        .await
        .map_err(|source| RunError::Listen {
            address: settings.listen,
            source,
        })?;
    let health = Health::default();
    let server = tokio::spawn(serve::serve(listener, registry, health.clone(), until(stopped.clone())));

    let mut config = kube::Config::infer().await.map_err(RunError::Config)?;
    config.proxy_url = althing_admin::http::kubernetes_proxy(&config.cluster_url, config.proxy_url);
    let client = Client::try_from(config).map_err(RunError::Client)?;
    let admin = crate::admin::connector(None).map_err(RunError::Admin)?;
    let mut election = Election::new(client.clone(), &settings);
    let context = OnceLock::new();
    let work = act(client, admin, metrics.clone(), settings, health, stopped, &context);
    let may_stop = async {
        signalled(&mut terminate, &mut interrupt).await;
        if let Some(context) = context.get() {
            crate::migration::finish_switches(context).await;
        }
    };

    let outcome = tokio::select! {
        () = may_stop => Ok(()),
        outcome = lead(&mut election, work, &metrics) => outcome,
    };
    // The reconciliations were dropped while they waited; every step is safe to repeat.
    metrics.leads(false);
    if outcome.is_ok() {
        election.release().await;
    }
    let _ = stop.send(true);
    match server.await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "the HTTP server ended with an error"),
        Err(error) => tracing::warn!(%error, "the task of the HTTP server ended"),
    }
    outcome
}

async fn signalled(terminate: &mut tokio::signal::unix::Signal, interrupt: &mut tokio::signal::unix::Signal) {
    tokio::select! {
        _ = terminate.recv() => tracing::info!("received SIGTERM"),
        _ = interrupt.recv() => tracing::info!("received SIGINT"),
    }
}

async fn until(mut stopped: watch::Receiver<bool>) {
    // An error means that the sender is gone, because the process ends.
    let _ = stopped.wait_for(|stop| *stop).await;
}

/// Waits for the lease, then runs the controllers while it holds the lease.
async fn lead(election: &mut Election, work: impl Future<Output = ()>, metrics: &Metrics) -> Result<(), RunError> {
    tracing::info!("waiting for the leader-election lease");
    election.acquired().await;
    tracing::info!("holding the leader-election lease; starting the controllers");
    metrics.leads(true);
    tokio::select! {
        why = election.lost() => Err(RunError::Lease(why)),
        () = work => Err(RunError::Ended),
    }
}

/// Runs the controllers, after the platform has answered how it assigns users.
async fn act(
    client: Client,
    admin: AdminConnector,
    metrics: Metrics,
    mut settings: Settings,
    health: Health,
    stopped: watch::Receiver<bool>,
    context: &OnceLock<Arc<Context>>,
) {
    settings.member_user = platform::member_user(&client, settings.member_user).await;
    let context = context.get_or_init(|| Arc::new(Context::new(client, admin, metrics, settings)));
    // Before the first pod: a member would get the CA only when the kubelet next updates its files.
    let reader_secret = readers::keep(context, None).await;
    tokio::select! {
        () = controllers(Arc::clone(context), health, stopped) => {}
        () = readers::follow(context, reader_secret) => {}
    }
}

async fn controllers(context: Arc<Context>, health: Health, stopped: watch::Receiver<bool>) {
    let scopes = context.settings.scopes().into_iter().map(|scope| {
        let clusters = clusters(&context, &health, scope, until(stopped.clone()));
        let layouts = layouts(&context, &health, scope, until(stopped.clone()));
        let recoveries = recoveries(&context, &health, scope, until(stopped.clone()));
        let backups = runs::<RaftBackup>(&context, &health, scope, until(stopped.clone()));
        let restores = runs::<RaftRestore>(&context, &health, scope, until(stopped.clone()));
        let schedules = schedules(&context, &health, scope, until(stopped.clone()));
        let migrations = migrations(&context, &health, scope, until(stopped.clone()));
        let pools = pool::controllers::pools(&context, &health, scope, until(stopped.clone()));
        let claims = pool::controllers::claims(&context, &health, scope, until(stopped.clone()));
        futures::future::join3(
            futures::future::join3(migrations, pools, claims),
            futures::future::join3(clusters, layouts, recoveries),
            futures::future::join3(backups, restores, schedules),
        )
    });
    futures::future::join_all(scopes).await;
}

/// The API of all namespaces, or of one.
pub(crate) fn api<K>(context: &Context, scope: Option<&str>) -> Api<K>
where
    K: Resource<Scope = NamespaceResourceScope>,
    K::DynamicType: Default,
{
    match scope {
        Some(namespace) => Api::namespaced(context.client.clone(), namespace),
        None => Api::all(context.client.clone()),
    }
}

/// Lists objects anew, by their names. One that this operator cannot read is `None`.
pub(crate) async fn list<K>(context: &Context, namespace: &str) -> Result<BTreeMap<String, Option<K>>, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let listed = api::<DeserializeGuard<K>>(context, Some(namespace));
    let listed = listed.list(&ListParams::default()).await;
    let listed = listed.map_err(Error::kube(format!("list each {}", K::kind(&()))))?;
    Ok(listed.into_iter().map(|one| (one.name_any(), one.0.ok())).collect())
}

/// A controller that an object's own status does not start; its deletion does. `note` gets each event first.
pub(crate) fn on_edits<K>(
    context: &Context,
    scope: Option<&str>,
    mut note: impl FnMut(&watcher::Event<DeserializeGuard<K>>) + Send + 'static,
) -> (Controller<DeserializeGuard<K>>, Store<DeserializeGuard<K>>)
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let (objects, writer) = reflector::store();
    let events = watcher(api(context, scope), watcher::Config::default()).backoff(WATCH_RETRY);
    let edits = events
        .reflect(writer)
        .inspect(move |event| event.iter().for_each(&mut note));
    let edits = edits
        .applied_objects()
        .predicate_filter(predicates::generation, Default::default());
    (Controller::for_stream(edits, objects.clone()), objects)
}

/// Has reconciliations wait in a [`FairQueue`]. `cluster` names an object's cluster.
pub(crate) fn fairly<K, F>(
    cluster: fn(&K) -> String,
    reconcile: fn(Arc<DeserializeGuard<K>>, Arc<Context>) -> F,
) -> impl FnMut(Arc<DeserializeGuard<K>>, Arc<Context>) -> BoxFuture<'static, F::Output>
where
    K: Resource<DynamicType = ()> + Send + Sync + 'static,
    F: Future<Output: Send> + Send + 'static,
{
    let queue = Arc::new(FairQueue::new());
    move |object, context| {
        let name = object.0.as_ref().map(cluster).unwrap_or_default();
        let (queue, key) = (Arc::clone(&queue), format!("{}/{name}", namespace_of(&*object)));
        Box::pin(async move { queue.run(key, move || reconcile(object, context)).await })
    }
}

/// Feeds a store of the context from a watch. Yields the clusters whose summaries have changed.
fn stored<T, K>(
    context: &Arc<Context>,
    scope: Option<&str>,
    (api, config): (Api<K>, watcher::Config),
    store: fn(&Context) -> &WatchStore<T>,
) -> impl Stream<Item = (String, String)> + Send + use<T, K>
where
    T: Summary<Object = K> + 'static,
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let (context, scope) = (Arc::clone(context), scope.map(str::to_owned));
    watcher(api, config).backoff(WATCH_RETRY).flat_map(move |event| {
        let event = event.inspect_err(|error| tracing::warn!(%error, "a watch has failed; it begins again"));
        let changed = event.map(|event| store(&context).apply(scope.as_deref(), &event));
        futures::stream::iter(changed.unwrap_or_default())
    })
}

/// Records the end of a reconciliation. `objects` is how many the controller has.
pub(crate) fn ended<T>(
    outcome: Result<T, controller::Error<Error, watcher::Error>>,
    health: &Health,
    kind: &str,
    scope: Option<&str>,
    objects: usize,
) {
    // An error of a watch is no reconciliation.
    if !matches!(outcome, Err(controller::Error::QueueError(_))) {
        let controller = format!("{kind} in {}", scope.unwrap_or("all namespaces"));
        health.turn_ended(&controller, objects > 0, Instant::now());
    }
    if let Err(error) = outcome {
        tracing::debug!(%error, "a reconciliation ended with an error");
    }
}

async fn clusters(
    context: &Arc<Context>,
    health: &Health,
    scope: Option<&str>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let controller = Controller::new(
        api::<DeserializeGuard<RaftCluster>>(context, scope),
        watcher::Config::default(),
    );
    let objects = controller.store();
    // Claims may have no owner, so the operator finds objects by their labels.
    let controller = watched::<Pod>(controller, context, scope, false);
    let controller = watched::<PersistentVolumeClaim>(controller, context, scope, false);
    // They have the labels of their Service.
    let controller = watched::<EndpointSlice>(controller, context, scope, false);
    let controller = watched::<Service>(controller, context, scope, true);
    let controller = watched::<ConfigMap>(controller, context, scope, true);
    let controller = watched::<ServiceAccount>(controller, context, scope, true);
    let controller = watched::<PodDisruptionBudget>(controller, context, scope, true);
    let controller = watched::<NetworkPolicy>(controller, context, scope, true);
    let kind = ApiResource::erase::<ShardLayout>(&());
    let layouts: Api<DynamicObject> = match scope {
        Some(namespace) => Api::namespaced_with(context.client.clone(), namespace, &kind),
        None => Api::all_with(context.client.clone(), &kind),
    };
    let memory = Arc::clone(context.memory());
    let layouts = stored(context, scope, (layouts, watcher::Config::default()), |context| {
        &context.layouts
    });
    // The ports of layouts are on the cluster's Service.
    let controller = controller.reconcile_on(layouts.map(move |(namespace, cluster)| {
        memory.forget(&format!("{namespace}/{cluster}"));
        ObjectRef::new(&cluster).within(&namespace)
    }));
    let of_keyspaces = watcher::Config::default().labels(names::LABEL_KEYSPACE_OF);
    // A cluster that waits for them looks again every second.
    let slices = stored(
        context,
        scope,
        (api::<EndpointSlice>(context, scope), of_keyspaces.clone()),
        |context| &context.slices,
    );
    let controller = controller.reconcile_on(slices.filter_map(|_| std::future::ready(None)));
    // A layout notices a change of its Service at its next check.
    let services = stored(
        context,
        scope,
        (api::<Service>(context, scope), of_keyspaces),
        |context| &context.services,
    );
    let controller = controller.reconcile_on(services.filter_map(|_| std::future::ready(None)));
    let schedules = stored(
        context,
        scope,
        (api(context, scope), watcher::Config::default()),
        |context| &context.schedules,
    );
    let shared = Arc::clone(context);
    // One of them may be the cluster's own.
    let controller = controller.reconcile_on(schedules.map(move |(namespace, cluster)| {
        let key = format!("{namespace}/{cluster}");
        shared.applied().forget(&key);
        shared.memory().forget(&key);
        ObjectRef::new(&cluster).within(&namespace)
    }));
    let controller = controller.reconcile_on(secrets(context, scope));
    controller
        .trigger_backoff(CONTROLLER_RETRY)
        .graceful_shutdown_on(stopped)
        .run(
            fairly(RaftCluster::name_any, cluster::controller::reconcile),
            cluster::controller::error_policy,
            Arc::clone(context),
        )
        .for_each(|outcome| {
            // The controller does not reconcile a cluster that its watch has seen deleted.
            if let Err(controller::Error::ObjectNotFound(gone)) = &outcome {
                context.forget_cluster(gone.namespace.as_deref().unwrap_or_default(), &gone.name);
            }
            ended(outcome, health, &RaftCluster::kind(&()), scope, objects.len());
            std::future::ready(())
        })
        .await;
}

/// Watches the metadata of Secrets. Yields the clusters of which a keyspace's Secret was deleted.
fn secrets(
    context: &Arc<Context>,
    scope: Option<&str>,
) -> impl Stream<Item = ObjectRef<DeserializeGuard<RaftCluster>>> + Send + use<> {
    let events = watcher(
        api::<PartialObjectMeta<Secret>>(context, scope),
        watcher::Config::default(),
    );
    let (context, scope) = (Arc::clone(context), scope.map(str::to_owned));
    events.backoff(WATCH_RETRY).filter_map(move |event| {
        let event =
            event.inspect_err(|error| tracing::warn!(%error, "the watch of Secrets has failed; it begins again"));
        std::future::ready(event.ok().and_then(|event| {
            context.secret_watch.apply(scope.as_deref(), &event);
            if let watcher::Event::Apply(secret) | watcher::Event::Delete(secret) = &event
                && secret.name_any() == names::TRUST_ROOT
            {
                context.read_certificates_again(Some(&secret.namespace().unwrap_or_default()));
            }
            let (namespace, cluster) = context.secrets.apply(scope.as_deref(), &event).pop()?;
            matches!(event, watcher::Event::Delete(_)).then(|| {
                context.memory().forget(&format!("{namespace}/{cluster}"));
                ObjectRef::new(&cluster).within(&namespace)
            })
        }))
    })
}

/// Watches one kind of a cluster's objects. `applied`: the operator applies this kind, and does so again after a
/// change.
fn watched<K>(
    controller: Controller<DeserializeGuard<RaftCluster>>,
    context: &Arc<Context>,
    scope: Option<&str>,
    applied: bool,
) -> Controller<DeserializeGuard<RaftCluster>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let ours = watcher::Config::default().labels(&format!(
        "app.kubernetes.io/managed-by={},!{}",
        names::MANAGED_BY,
        names::LABEL_KEYSPACE_OF
    ));
    let context = Arc::clone(context);
    controller.watches(api::<K>(&context, scope), ours, move |object: K| {
        let (namespace, name) = cluster_of(&object)?;
        let key = format!("{namespace}/{name}");
        if applied {
            context.applied().forget(&key);
        }
        context.memory().forget(&key);
        Some(ObjectRef::new(&name).within(&namespace))
    })
}

/// Namespace and name of an object's cluster: by its owner, else by its labels, which deployment tools rewrite.
fn cluster_of<K: Resource<DynamicType = ()>>(object: &K) -> Option<(String, String)> {
    let kind = RaftCluster::kind(&());
    let owner = object.owner_references().iter().find(|owner| owner.kind == kind);
    let labelled = || object.labels().get("app.kubernetes.io/instance").cloned();
    // The name of a retained claim contains the cluster's, if the label is missing.
    let named = || {
        let name = object.name_any();
        let (cluster, ordinal) = name.strip_prefix("data-")?.rsplit_once('-')?;
        ordinal.parse::<u32>().is_ok().then(|| cluster.to_owned())
    };
    let cluster = owner.map(|owner| owner.name.clone()).or_else(named).or_else(labelled)?;
    Some((object.namespace()?, cluster))
}

async fn layouts(
    context: &Arc<Context>,
    health: &Health,
    scope: Option<&str>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let controller = Controller::new(
        api::<DeserializeGuard<ShardLayout>>(context, scope),
        watcher::Config::default(),
    );
    let objects = controller.store();
    let shared = Arc::clone(context);
    // What layouts depend on, by `namespace/cluster`. Other changes, such as most of the status, wait for their next check.
    let followed = Mutex::new(BTreeMap::<String, String>::new());
    controller
        .reconcile_on(context.secret_watch.due.of(scope))
        .watches(
            api::<DeserializeGuard<RaftCluster>>(context, scope),
            watcher::Config::default(),
            move |cluster| {
                let (name, namespace) = (cluster.name_any(), namespace_of(&cluster));
                let key = format!("{namespace}/{name}");
                shared.memory().forget(&key);
                let layouts = shared.layouts.of(&namespace, &name).unwrap_or_default();
                let state = format!(
                    "{:?} {:?}",
                    cluster.uid(),
                    cluster.0.as_ref().ok().map(layout::cluster_seen)
                );
                let mut followed = followed.lock();
                if layouts.is_empty() {
                    followed.remove(&key);
                }
                let has_changed = !layouts.is_empty() && followed.insert(key, state.clone()) != Some(state);
                let names = layouts.keys().filter(|_| has_changed);
                names
                    .map(|layout| ObjectRef::new(layout).within(&namespace))
                    .collect::<Vec<_>>()
            },
        )
        .trigger_backoff(CONTROLLER_RETRY)
        .graceful_shutdown_on(stopped)
        .run(
            fairly(
                |layout: &ShardLayout| layout.cluster_name().to_owned(),
                layout::reconcile,
            ),
            turn::error_policy::<ShardLayout>,
            Arc::clone(context),
        )
        .for_each(|outcome| {
            if let Err(controller::Error::ObjectNotFound(gone)) = &outcome {
                let namespace = gone.namespace.as_deref().unwrap_or_default();
                context.metrics.forget_layout(namespace, &gone.name);
                context.layout_cache.forget(namespace, &gone.name);
                context.secret_watch.forget(namespace, &gone.name);
            }
            ended(outcome, health, &ShardLayout::kind(&()), scope, objects.len());
            std::future::ready(())
        })
        .await;
}

/// Runs the controller of backups or of restores.
async fn runs<K: Run>(
    context: &Arc<Context>,
    health: &Health,
    scope: Option<&str>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let jobs = format!("app.kubernetes.io/component={}", names::COMPONENT_BACKUP);
    let controller = Controller::new(api::<DeserializeGuard<K>>(context, scope), watcher::Config::default())
        .owns(api::<Job>(context, scope), watcher::Config::default().labels(&jobs));
    let (objects, store) = (controller.store(), controller.store());
    let shared = Arc::clone(context);
    // A Job must not outlive its cluster, and find the next one by name.
    let open_runs = move |cluster: DeserializeGuard<RaftCluster>| {
        let is_concerned = |run: &K| {
            let is_unrecorded = || {
                cluster
                    .0
                    .as_ref()
                    .is_ok_and(|cluster| shared.recorded_orders.lacks(run, cluster))
            };
            run.namespace() == cluster.namespace()
                && run.wanted().cluster == cluster.name_any()
                && (run.is_open() || is_unrecorded())
        };
        let runs = store
            .state()
            .into_iter()
            .filter(|run| run.0.as_ref().is_ok_and(is_concerned));
        runs.map(|run| ObjectRef::from_obj(&*run)).collect::<Vec<_>>()
    };
    controller
        .watches(api(context, scope), watcher::Config::default(), open_runs)
        .trigger_backoff(CONTROLLER_RETRY)
        .graceful_shutdown_on(stopped)
        .run(
            fairly(|run: &K| run.wanted().cluster, backup::reconcile::<K>),
            turn::error_policy::<K>,
            Arc::clone(context),
        )
        .for_each(|outcome| {
            if let Err(controller::Error::ObjectNotFound(gone)) = &outcome {
                context
                    .recorded_orders
                    .forget(gone.namespace.as_deref().unwrap_or_default(), &gone.name);
            }
            ended(outcome, health, K::KIND, scope, objects.len());
            std::future::ready(())
        })
        .await;
}

async fn schedules(
    context: &Arc<Context>,
    health: &Health,
    scope: Option<&str>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let made = || watcher::Config::default().labels(names::LABEL_SCHEDULE);
    let controller = Controller::new(
        api::<DeserializeGuard<RaftBackupSchedule>>(context, scope),
        watcher::Config::default(),
    )
    .owns(api::<RaftBackup>(context, scope), made())
    .owns(api::<RaftRestore>(context, scope), made());
    let objects = controller.store();
    controller
        .trigger_backoff(CONTROLLER_RETRY)
        .graceful_shutdown_on(stopped)
        .run(
            fairly(
                |one: &RaftBackupSchedule| one.spec.cluster_ref.name.clone(),
                schedule::reconcile,
            ),
            turn::error_policy::<RaftBackupSchedule>,
            Arc::clone(context),
        )
        .for_each(|outcome| {
            // Its last failure would be told for ever.
            if let Err(controller::Error::ObjectNotFound(gone)) = &outcome {
                let namespace = gone.namespace.as_deref().unwrap_or_default();
                context.metrics.forget_schedule(namespace, &gone.name);
                context.tenant_backups.forget(namespace, &gone.name);
            }
            ended(outcome, health, &RaftBackupSchedule::kind(&()), scope, objects.len());
            std::future::ready(())
        })
        .await;
}

async fn migrations(
    context: &Arc<Context>,
    health: &Health,
    scope: Option<&str>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let jobs = format!("app.kubernetes.io/component={}", names::COMPONENT_BACKUP);
    // Each reconciliation writes new figures into the status, which must not cause the next.
    let (controller, objects) = on_edits::<KeyspaceMigration>(context, scope, |_| {});
    controller
        .owns(api::<Job>(context, scope), watcher::Config::default().labels(&jobs))
        .trigger_backoff(CONTROLLER_RETRY)
        .graceful_shutdown_on(stopped)
        .run(
            fairly(|one: &KeyspaceMigration| one.name_any(), crate::migration::reconcile),
            turn::error_policy::<KeyspaceMigration>,
            Arc::clone(context),
        )
        .for_each(|outcome| {
            if let Err(controller::Error::ObjectNotFound(gone)) = &outcome {
                crate::migration::forget(context, gone.namespace.as_deref().unwrap_or_default(), &gone.name);
            }
            ended(outcome, health, &KeyspaceMigration::kind(&()), scope, objects.len());
            std::future::ready(())
        })
        .await;
}

async fn recoveries(
    context: &Arc<Context>,
    health: &Health,
    scope: Option<&str>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let controller = Controller::new(
        api::<DeserializeGuard<RaftRecovery>>(context, scope),
        watcher::Config::default(),
    );
    let objects = controller.store();
    controller
        .trigger_backoff(CONTROLLER_RETRY)
        .graceful_shutdown_on(stopped)
        .run(
            fairly(|one: &RaftRecovery| one.name_any(), recovery::reconcile),
            turn::error_policy::<RaftRecovery>,
            Arc::clone(context),
        )
        .for_each(|outcome| {
            ended(outcome, health, &RaftRecovery::kind(&()), scope, objects.len());
            std::future::ready(())
        })
        .await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn an_object_leads_to_its_cluster_without_labels_too() {
        let of = |metadata: Value| {
            let claim = PersistentVolumeClaim {
                metadata: serde_json::from_value(metadata).expect("metadata"),
                ..PersistentVolumeClaim::default()
            };
            cluster_of(&claim).map(|(_, name)| name)
        };
        let owner =
            json!({"apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster", "name": "orders", "uid": "u-1"});
        for metadata in [
            json!({"namespace": "shop", "name": "x", "ownerReferences": [owner]}),
            json!({"namespace": "shop", "name": "x", "labels": {"app.kubernetes.io/instance": "orders"}}),
            json!({"namespace": "shop", "name": "data-orders-1", "labels": {"app.kubernetes.io/instance": "argo-app"}}),
        ] {
            assert_eq!(of(metadata).as_deref(), Some("orders"));
        }
        assert_eq!(of(json!({"namespace": "shop", "name": "x"})), None);
    }
}
