/** The kinds that views follow, with their types. */
import { BACKUP_GROUP, type BackupRestore, type BackupSchedule } from '../api/backups/resources.js';
import { GATEWAY_GROUP } from '../api/gateway/references.js';
import type { Project } from '../api/skein/projects.js';
import type { DaemonSet, Deployment, ReplicaSet, StatefulSet, ControllerRevision } from '../api/types/apps-v1.js';
import type { CronJob, Job } from '../api/types/batch-v1.js';
import type { Lease } from '../api/types/coordination-v1.js';
import type {
  ConfigMap,
  Event,
  Namespace,
  Node,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  Secret,
  Service,
} from '../api/types/core-v1.js';
import type { EndpointSlice } from '../api/types/discovery-v1.js';
import type { Gateway, GRPCRoute, HTTPRoute, TLSRoute } from '../api/types/gateway-v1.js';
import type { Ingress } from '../api/types/networking-v1.js';
import type { KindOf } from './model/kinds.js';

const core = <T>(kind: string, resource: string, namespaced = true): KindOf<T> => ({
  group: '',
  version: 'v1',
  resource,
  kind,
  namespaced,
});
const of = <T>(group: string, kind: string, resource: string, namespaced = true): KindOf<T> => ({
  group,
  version: 'v1',
  resource,
  kind,
  namespaced,
});

export const PODS = core<Pod>('Pod', 'pods');
export const NODES = core<Node>('Node', 'nodes', false);
export const NAMESPACES = core<Namespace>('Namespace', 'namespaces', false);
export const SERVICES = core<Service>('Service', 'services');
export const SECRETS = core<Secret>('Secret', 'secrets');
export const CONFIG_MAPS = core<ConfigMap>('ConfigMap', 'configmaps');
export const EVENTS = core<Event>('Event', 'events');
export const CLAIMS = core<PersistentVolumeClaim>('PersistentVolumeClaim', 'persistentvolumeclaims');
export const VOLUMES = core<PersistentVolume>('PersistentVolume', 'persistentvolumes', false);
export const LEASES = of<Lease>('coordination.k8s.io', 'Lease', 'leases');
export const DEPLOYMENTS = of<Deployment>('apps', 'Deployment', 'deployments');
export const REPLICA_SETS = of<ReplicaSet>('apps', 'ReplicaSet', 'replicasets');
export const STATEFUL_SETS = of<StatefulSet>('apps', 'StatefulSet', 'statefulsets');
export const DAEMON_SETS = of<DaemonSet>('apps', 'DaemonSet', 'daemonsets');
export const REVISIONS = of<ControllerRevision>('apps', 'ControllerRevision', 'controllerrevisions');
export const JOBS = of<Job>('batch', 'Job', 'jobs');
export const CRON_JOBS = of<CronJob>('batch', 'CronJob', 'cronjobs');
export const ENDPOINT_SLICES = of<EndpointSlice>('discovery.k8s.io', 'EndpointSlice', 'endpointslices');
export const INGRESSES = of<Ingress>('networking.k8s.io', 'Ingress', 'ingresses');
export const GATEWAYS = of<Gateway>(GATEWAY_GROUP, 'Gateway', 'gateways');
export const HTTP_ROUTES = of<HTTPRoute>(GATEWAY_GROUP, 'HTTPRoute', 'httproutes');
export const GRPC_ROUTES = of<GRPCRoute>(GATEWAY_GROUP, 'GRPCRoute', 'grpcroutes');
export const TLS_ROUTES = of<TLSRoute>(GATEWAY_GROUP, 'TLSRoute', 'tlsroutes');
export const BACKUP_SCHEDULES = of<BackupSchedule>(BACKUP_GROUP, 'BackupSchedule', 'backupschedules', false);
export const BACKUP_RESTORES = of<BackupRestore>(BACKUP_GROUP, 'BackupRestore', 'backuprestores', false);
export const PROJECTS = of<Project>('compose.skein.dev', 'Project', 'projects');
