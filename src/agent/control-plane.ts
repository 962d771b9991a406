/** The control-plane roles of this peer, run while the view gives them to it, and what shows and reports them. */
import { ServiceGroup, type Service, subscription } from '../base/lifecycle.js';
import { errorText } from '../base/log.js';
import { NODES } from '../api/resource.js';
import type { KindRegistry } from '../api/schema/registry.js';
import { createEventRecorder } from '../client/event-recorder.js';
import { Informer } from '../client/informer.js';
import type { MeshView } from '../cluster/mesh.js';
import type { FrontProxyAuthority } from '../control/controllers/extensionauthentication/controller.js';
import { challengeProbe } from '../control/controllers/gateway/acme/challenge-probe.js';
import { acmeIssuer } from '../control/controllers/gateway/acme/issuer.js';
import { createControllers, type ControllerEnvironment } from '../control/controllers/index.js';
import {
  createPodCidrAllocator,
  type PodCidrAllocatorDeps,
} from '../control/controllers/nodeipam/pod-cidr-allocator.js';
import { deletable, customResources, builtInVersions } from '../control/controllers/served-kinds.js';
import { createScheduler } from '../control/scheduler/scheduler.js';
import type { Features } from '../features/feature.js';
import type { ClusterCa } from '../security/ca/authority.js';
import type { NodeIdentity } from '../security/ca/identity-store.js';
import type { Keyring } from '../security/identity/keyring.js';
import type { MachineWatch } from '../p2p/machine-watch.js';
import type { Api } from './api.js';
import type { ComponentBase } from '../client/component.js';
import { machinePorts, type MachinePorts } from './config-values.js';
import type { AgentConfig } from './config.js';
import { createMergeReporter } from '../cluster/partition-warnings.js';
import {
  createApiEndpoints,
  createMachineWatch,
  createNodeLiveness,
  nodesWithoutKubelet,
} from '../cluster/liveness.js';
import { EvictionDelays, hearsMajority } from '../cluster/eviction-delays.js';
import { MajorityConditions } from '../cluster/majority-conditions.js';
import { MajorityWatch } from '../cluster/majority-watch.js';
import { serviceEndpointOf } from '../cluster/network/path-summary.js';
import { RoleLeases } from '../cluster/role-leases.js';
import { RoleRunner, type RoleFactory } from '../cluster/roles.js';
import type { Store } from './store.js';
import { VERSION } from '../control/apiserver/http/path-handler.js';
import { nativeScript } from '../platform/host/native.js';
import { dnsNetwork } from '../dns-providers/network.js';
import { dnsIp, kubernetesIp } from '../api/service-addresses.js';
import { controllerIdentity, SCHEDULER_IDENTITY } from '../client/identity.js';

/** How long after startup an unknown node may take to appear before its pods are replaced, in milliseconds. */
const UNKNOWN_GRACE_MS = 15_000;

const CREATE_REQUEST = {
  verb: 'create',
  group: 'certificates.k8s.io',
  version: '*',
  resource: 'certificatesigningrequests',
  namespace: '',
  name: '',
};

/** What the roles need to know about the cluster, and what signs for it. */
export interface Authority {
  readonly identity: Pick<NodeIdentity, 'clusterCidr' | 'serviceCidr'>;
  readonly keyring: Pick<Keyring, 'trustedPem' | 'onKeysChange'> & {
    readonly ca: Pick<ClusterCa, 'signRequest' | 'bundlePem'>;
  };
  readonly ipv6?: PodCidrAllocatorDeps['ipv6'];
}

export type ControlPlaneSettings = Pick<
  AgentConfig,
  | 'eventTtlMinutes'
  | 'silentSeconds'
  | 'tolerationSeconds'
  | 'minorityEvictionSeconds'
  | 'ingress'
  | 'ingressHttpPort'
  | 'ingressHttpsPort'
  | 'loadBalancer'
> &
  Partial<Pick<AgentConfig, 'safeMode' | 'cloudLoadBalancers' | 'clusterDomain'>> &
  MachinePorts;

type RoleApi = Pick<Api, 'client' | 'clientFor' | 'serviceAccounts' | 'authorizer' | 'aggregation' | 'metricsApis'> & {
  readonly frontProxy: FrontProxyAuthority;
  readonly features?: Pick<Features, 'controllers' | 'whileElected'>;
};

/** Returns the services in start order. `onFailure` is called when the store's disk fails. */
export function createControlPlane(
  base: ComponentBase,
  settings: ControlPlaneSettings,
  authority: Authority,
  mesh: MeshView,
  { replica, writes }: Store,
  api: RoleApi,
  registry: KindRegistry,
  onFailure: (error: unknown) => void,
): Service[] {
  const { clock, log, metrics } = base;
  const { transport, membership } = mesh;
  const watch = createMachineWatch(base, mesh, replica);
  const majority = new MajorityWatch({ ...base, replica });
  const delays = new EvictionDelays(
    { clock, watch, hasLink: mesh.hasLink, hearsMajority: () => hearsMajority(membership, replica.registry) },
    settings.minorityEvictionSeconds * 1_000,
  );
  const factories = settings.safeMode
    ? {}
    : roleFactories({ ...base, majority }, settings, authority, mesh, { watch, delays }, api, registry);
  const roles = new RoleRunner(clock, transport.self.id, factories, log);
  // The controllers publish the CAs and sign tokens in Secrets.
  authority.keyring.onKeysChange(() => roles.restart('controllers'));
  const place = {
    isSequencer: () => replica.currentMode === 'leading',
    nameOf: (peer: string) => membership.members().find(({ id }) => id === peer)?.name,
  };
  const leases = new RoleLeases({ ...base, client: api.client }, place);
  const minority = new MajorityConditions({ ...base, client: api.client, replica }, place);
  const events = createEventRecorder({ ...base, client: api.client }, { component: 'skein' });
  const listeners = subscription('view-listeners', () =>
    replica.subscribe({
      onView: (view) => {
        // Another sequencer may have given out addresses that are not applied here yet.
        writes.reset();
        roles.onView(view);
        leases.onView(view);
        minority.onChange();
      },
      onMerge: createMergeReporter({ reader: replica, metrics, events }),
      onFailure: (error) => onFailure(new Error(`the disk failed: ${errorText(error)}`, { cause: error })),
    }),
  );
  if (settings.safeMode) return [watch, listeners];
  return [watch, delays, majority, roles, leases.controller, minority, listeners];
}

function roleFactories(
  base: ComponentBase & Pick<ControllerEnvironment, 'majority'>,
  settings: ControlPlaneSettings,
  { identity, keyring, ipv6 }: Authority,
  { membership, podAnswers, renewals }: MeshView,
  { watch, delays }: { readonly watch: MachineWatch; readonly delays: EvictionDelays },
  api: RoleApi,
  registry: KindRegistry,
): Record<string, RoleFactory> {
  const { clusterCidr, serviceCidr } = identity;
  const unreachable = nodesWithoutKubelet(membership);
  const hasMajority = () => base.majority.held();
  const silentMs = settings.silentSeconds * 1_000;
  const scoped = (scope: string) => (base.supervisor ? { ...base, supervisor: { ...base.supervisor, scope } } : base);
  return {
    scheduler: (epoch) => {
      const client = api.clientFor('scheduler', epoch).actingAs(SCHEDULER_IDENTITY);
      return createScheduler({ ...scoped('scheduler'), client, unreachable, hasMajority });
    },
    controllers: (epoch) => {
      const environment = { ...scoped('controllers'), client: api.clientFor('controllers', epoch) };
      const nodes = new Informer(environment, NODES);
      const apiEndpoints = createApiEndpoints(membership);
      const controllers = createControllers(environment, {
        nodeLiveness: createNodeLiveness(membership, watch, renewals),
        apiEndpoints: createApiEndpoints(membership, serviceEndpointOf),
        reservedAddresses: () => [clusterCidr, serviceCidr, ...apiEndpoints.current().map(({ ip }) => ip)],
        kubeletNodes: {
          apiEndpoints,
          facts: () => ({
            caPem: keyring.ca.bundlePem,
            kubernetesVersion: `v${VERSION.major}.${VERSION.minor}.0`,
            clusterCidr,
            serviceCidr,
            clusterDomain: settings.clusterDomain ?? 'cluster.local',
            nodeScript: nativeScript('shell/kubelet-node.sh'),
          }),
        },
        kubernetesIp: kubernetesIp(serviceCidr),
        dnsIp: dnsIp(serviceCidr),
        networks: { serviceCidr, clusterCidr },
        caPem: keyring.trustedPem,
        isOutgoingToken: (token) => api.serviceAccounts.keys.isOutgoing(token),
        signSecretToken: (account, secretName) => api.serviceAccounts.issuer.issueForSecret(account, secretName),
        signCertificate: (csrPem, order) => keyring.ca.signRequest(csrPem, order),
        mayRequest: (user, subresource) =>
          api.authorizer.authorize({ ...CREATE_REQUEST, user, subresource }).decision === 'allow',
        kinds: (group, version, resource) => registry.find(group, version, resource),
        deletableResources: () => deletable(registry),
        customResources: () => customResources(registry),
        groupVersions: () => builtInVersions(registry),
        aggregatedServers: {
          isOwn: (group) => registry.isBuiltInGroup(group),
          check: (service) => api.aggregation.check(service),
        },
        emptyRemote: (namespace) => api.aggregation.namespaces.empty(namespace),
        frontProxy: api.frontProxy,
        podAutoscaler: {
          metrics: api.metricsApis,
          versions: (group, kind) => registry.all().filter((info) => info.group === group && info.kind === kind),
        },
        nodeLifecycle: { unknownGraceMs: UNKNOWN_GRACE_MS, silentMs, podAnswers },
        taintEviction: {
          unknownGraceMs: UNKNOWN_GRACE_MS,
          silentMs,
          defaultTolerationSeconds: settings.tolerationSeconds,
          delaysOf: (node) => delays.of(node),
          maxDelayMs: settings.minorityEvictionSeconds * 1_000,
        },
        more: (deps) => api.features?.controllers(deps) ?? [],
        eventTtl: { ttlMs: settings.eventTtlMinutes * 60_000 },
        ingress: settings.ingress,
        gateways: { reservedPorts: machinePorts(settings), pools: settings.loadBalancer },
        acme: { issuer: acmeIssuer, probe: challengeProbe(settings.ingressHttpPort), dns: dnsNetwork(environment) },
        loadBalancer: {
          enabled: settings.loadBalancer,
          yieldsToCloud: settings.cloudLoadBalancers !== false,
          reservedPorts: machinePorts(settings),
          ingressPorts: [settings.ingressHttpPort, settings.ingressHttpsPort],
        },
      });
      const recorder = createEventRecorder(environment, { component: 'node-ipam' });
      const client = environment.client.actingAs(controllerIdentity('node-controller'));
      const allocator = createPodCidrAllocator(
        { ...environment, client, nodes, events: recorder, ...(ipv6 ? { ipv6 } : {}) },
        { clusterCidr },
      );
      const features = api.features?.whileElected(environment) ?? [];
      return new ServiceGroup('controllers', [controllers, allocator, nodes, ...features], base.log);
    },
  };
}
