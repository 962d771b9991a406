/**
 * All controllers of the `controllers` role as one service. Each start creates new informers and controllers, so the
 * service can be restarted after a stop, as the peer gains and loses the role.
 */
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import type { KindLookup } from '../../api/cel/policy-type-check.js';
import { CONFIGMAPS, groupResourceOf, type ResourceRef } from '../../api/resource.js';
import { apiServiceAvailabilityController, type AggregatedServers } from './apiservices/availability.js';
import { apiServicesController } from './apiservices/controller.js';
import type { GroupVersion } from './apiservices/plan.js';
import { attachDetachController } from './attachdetach/controller.js';
import { bootstrapController, type BootstrapOptions } from './bootstrap/controller.js';
import { bootstrapPolicyController } from './bootstrappolicy/controller.js';
import { clusterRoleAggregationController } from './clusterroleaggregation/controller.js';
import { certificateApproverController, type CertificateApproverOptions } from './certificates/approver.js';
import { certificateCleanerController, type CertificateCleanerOptions } from './certificates/cleaner.js';
import { certificateSignerController, type CertificateSignerOptions } from './certificates/signer.js';
import { cronJobController, type CronJobOptions } from './cronjob/controller.js';
import {
  customResourceCleanupController,
  type CustomResourceCleanupOptions,
} from './customresourcecleanup/controller.js';
import { daemonSetController, type DaemonSetOptions } from './daemonset/controller.js';
import { deploymentController, type DeploymentOptions } from './deployment/controller.js';
import { eventRecorders, lastEvents, type ControllerEnvironment, type SharedDeps } from './deps.js';
import { disruptionController, staleDisruptionController } from './disruption/controller.js';
import { endpointsController, type EndpointsOptions } from './endpoints/controller.js';
import { endpointSliceController, type EndpointSliceOptions } from './endpointslice/controller.js';
import { endpointsMirroringController } from './endpointslice/mirroring.js';
import { ephemeralVolumeController } from './ephemeralvolume/controller.js';
import { eventTtlController, type EventTtlOptions } from './eventttl/controller.js';
import { extensionAuthenticationController, type FrontProxyAuthority } from './extensionauthentication/controller.js';
import { acmeController } from './gateway/acme/controller.js';
import type { AcmeOptions } from './gateway/acme/orders.js';
import { gatewayDefinitionsController } from './gateway/definitions/controller.js';
import { gatewayStatusController, type GatewayOptions } from './gateway/gateway-status.js';
import { hostRecordController } from './gateway/host-record.js';
import { ingressStatusController } from './gateway/ingress-status.js';
import { whileServedElsewhere } from './gateway/served-elsewhere.js';
import { flowControlController } from './flowcontrol/controller.js';
import { garbageCollector } from './garbagecollector/controller.js';
import { cascadingClient, pruningClient, salvageGuard } from './guarded-client.js';
import { InformerSet } from './informer-set.js';
import { jobController, type JobOptions } from './job/controller.js';
import { orphanedJobPodsController } from './job/orphan-pods.js';
import { loadBalancerController, type LoadBalancerOptions } from './loadbalancer/controller.js';
import { portScopeController } from './loadbalancer/scope-controller.js';
import { namespaceController, type NamespaceOptions } from './namespace/controller.js';
import { nodeLifecycleController, type NodeLifecycleOptions } from './nodelifecycle/controller.js';
import type { NodeLiveness } from './nodelifecycle/liveness.js';
import { taintEvictionController, type TaintEvictionOptions } from './nodelifecycle/taint-eviction.js';
import { persistentVolumeController } from './persistentvolume/controller.js';
import { podAutoscalerController, type PodAutoscalerOptions } from './podautoscaler/controller.js';
import { podGcController, type PodGcOptions } from './podgc/controller.js';
import { replicaSetController, replicationController, type ReplicaSetOptions } from './replicaset/controller.js';
import { resourceClaimControllers } from './resourceclaim/controllers.js';
import { resourceQuotaController } from './resourcequota/controller.js';
import { serviceAllocationController } from './serviceallocation/controller.js';
import { ipAddressController } from './servicecidr/addresses.js';
import { serviceCidrController, type ServiceCidrOptions } from './servicecidr/controller.js';
import { serviceAccountController, type ServiceAccountOptions } from './serviceaccount/controller.js';
import { serviceAccountTokensController, type ServiceAccountTokensOptions } from './serviceaccounttokens/controller.js';
import { ttlAfterFinishedController } from './ttlafterfinished/controller.js';
import { statefulSetController, type StatefulSetOptions } from './statefulset/controller.js';
import { validatingAdmissionPolicyStatusController } from './validatingadmissionpolicystatus/controller.js';
import { attributesClassProtectionController } from './volumeprotection/attributes-classes.js';
import { snapshotDefinitionsController, volumeSnapshotController } from './volumesnapshot/controller.js';
import {
  claimProtectionController,
  snapshotSourceProtectionController,
  volumeProtectionController,
} from './volumeprotection/controller.js';
import { LeaseLiveness } from './nodelifecycle/lease-liveness.js';
import { cloudNodesController } from './cloudnodes/controller.js';
import { bootstrapTokensController } from './kubeletnodes/bootstrap-tokens.js';
import { kubeletNodesController, type KubeletNodesOptions } from './kubeletnodes/controller.js';
import { policyWarningsController } from './kubeletnodes/policy-warnings.js';
import { controllerIdentity } from '../../client/identity.js';
import type { Client } from '../../client/client.js';

export interface ControllersOptions
  extends
    BootstrapOptions,
    ServiceAccountOptions,
    ServiceAccountTokensOptions,
    CertificateSignerOptions,
    CertificateApproverOptions {
  readonly certificateCleaner?: CertificateCleanerOptions;
  readonly nodeLiveness: NodeLiveness;
  /**
   * Every resource that can be listed, watched and deleted, by discovery. Asked at each start for what the garbage
   * collector watches, and whenever a namespace is emptied.
   */
  deletableResources(): readonly ResourceRef[];
  /** Groups and versions that are served without definitions, to be shown as APIServices. */
  readonly groupVersions?: () => readonly GroupVersion[];
  /** The custom resources, which can be added and removed at run time. None by default. */
  readonly customResources?: () => readonly ResourceRef[];
  readonly customResourceCleanup?: CustomResourceCleanupOptions;
  /** The schemas of resources, for type-checking admission policies; without it none are checked. */
  readonly kinds?: KindLookup;
  /** Checks the availability of aggregated API servers; without it the condition of their APIServices is left alone. */
  readonly aggregatedServers?: AggregatedServers;
  /** Deletes what they keep in a namespace; without it nothing is. */
  readonly emptyRemote?: NamespaceOptions['emptyRemote'];
  /** The authority by which aggregated servers recognize this cluster's peers; without it nothing is published. */
  readonly frontProxy?: FrontProxyAuthority;
  /** The cluster's own ranges; without them no ServiceCIDR or IPAddress is kept. */
  readonly networks?: ServiceCidrOptions;
  readonly loadBalancer?: LoadBalancerOptions;
  /** The controllers of optional features. */
  readonly more?: (deps: SharedDeps) => readonly Service[];
  /** The settings for upstream kubelets; without it none can join. */
  readonly kubeletNodes?: KubeletNodesOptions;
  /** Where metrics come from; without it nothing is scaled. */
  readonly podAutoscaler?: PodAutoscalerOptions;
  /** Whether this peer serves Ingresses; false by default. */
  readonly ingress?: boolean;
  /** Gateway API is served by the nodes too; without it its definitions are left to others. */
  readonly gateways?: GatewayOptions;
  /** The settings for obtaining their certificates; without it none are requested. */
  readonly acme?: AcmeOptions;
  readonly replicaSet?: ReplicaSetOptions;
  readonly deployment?: DeploymentOptions;
  readonly job?: JobOptions;
  readonly cronJob?: CronJobOptions;
  readonly statefulSet?: StatefulSetOptions;
  readonly daemonSet?: DaemonSetOptions;
  readonly endpoints?: EndpointsOptions;
  readonly endpointSlice?: EndpointSliceOptions;
  readonly nodeLifecycle?: NodeLifecycleOptions;
  readonly taintEviction?: TaintEvictionOptions;
  readonly podGc?: PodGcOptions;
  readonly eventTtl?: EventTtlOptions;
}

export function createControllers(environment: ControllerEnvironment, options: ControllersOptions): Service {
  let running: ServiceGroup | undefined;
  return {
    name: 'controllers',
    async start() {
      if (running) throw new Error('the controllers are running already');
      running = assemble(environment, options);
      try {
        await running.start();
      } catch (error) {
        running = undefined;
        throw error;
      }
    },
    async stop() {
      const stopping = running;
      running = undefined;
      await stopping?.stop();
    },
  };
}

function builtIn(options: ControllersOptions): readonly ResourceRef[] {
  const custom = new Set(options.customResources?.().map(groupResourceOf));
  return options.deletableResources().filter((resource) => !custom.has(groupResourceOf(resource)));
}

const routingControllers = (deps: SharedDeps, { gateways, acme }: ControllersOptions): Service[] => [
  ingressStatusController(deps),
  hostRecordController(deps, gateways !== undefined),
  ...(gateways ? [gatewayDefinitionsController(deps), gatewayStatusController(deps, gateways)] : []),
  ...(acme ? [acmeController(deps, acme)] : []),
];

type Guard = typeof pruningClient;

function assemble(environment: ControllerEnvironment, options: ControllersOptions): ServiceGroup {
  const log = environment.log.child({ component: 'controllers' });
  const informers = new InformerSet({ ...environment, log });
  const shared = { ...environment, log, informers, events: eventRecorders({ ...environment, log }) };
  const configMaps = informers.of(CONFIGMAPS);
  const collectingClient: Guard = (client, majority) =>
    salvageGuard(cascadingClient(client, majority), configMaps, new Set());
  const guarded = (client: Client, guard: Guard): SharedDeps => ({
    ...shared,
    client: guard(salvageGuard(client, configMaps), environment.majority),
  });
  const as = (account: string, guard: Guard = pruningClient) =>
    guarded(environment.client.actingAs?.(controllerIdentity(account)) ?? environment.client, guard);
  // What kube-apiserver does itself, and what only skein has, is done as `system:skein`.
  const deps = guarded(environment.client, pruningClient);
  const balancing = options.loadBalancer && { ...options.loadBalancer, servesIngresses: options.ingress === true };
  const liveness = new LeaseLiveness(deps, options.nodeLiveness);
  const controllers: Service[] = [
    lastEvents(deps),
    liveness,
    bootstrapController(deps, options),
    bootstrapPolicyController(guarded(environment.client, cascadingClient)),
    clusterRoleAggregationController(as('clusterrole-aggregation-controller')),
    serviceAccountController(as('service-account-controller'), options),
    serviceAccountTokensController(as('service-account-controller', cascadingClient), options),
    certificateApproverController(as('certificate-controller'), options),
    certificateSignerController(as('certificate-controller'), options),
    certificateCleanerController(as('certificate-controller'), options.certificateCleaner),
    serviceAllocationController(deps),
    nodeLifecycleController(as('node-controller'), liveness, options.nodeLifecycle),
    taintEvictionController(as('node-controller'), liveness, options.taintEviction),
    cloudNodesController(deps),
    ...(options.more?.(deps) ?? []),
    bootstrapTokensController(as('token-cleaner')),
    policyWarningsController(deps),
    ...(options.kubeletNodes ? [kubeletNodesController(deps, options.kubeletNodes)] : []),
    ...(options.networks
      ? [serviceCidrController(as('service-cidrs-controller'), options.networks), ipAddressController(deps)]
      : []),
    replicaSetController(as('replicaset-controller'), options.replicaSet),
    replicationController(as('replication-controller'), options.replicaSet),
    deploymentController(as('deployment-controller'), options.deployment),
    jobController(as('job-controller'), options.job),
    orphanedJobPodsController(as('job-controller')),
    cronJobController(as('cronjob-controller', cascadingClient), options.cronJob),
    ttlAfterFinishedController(as('ttl-after-finished-controller')),
    statefulSetController(as('statefulset-controller'), options.statefulSet),
    daemonSetController(as('daemon-set-controller'), options.daemonSet),
    disruptionController(as('disruption-controller')),
    staleDisruptionController(as('disruption-controller')),
    endpointsController(as('endpoint-controller'), options.endpoints),
    endpointSliceController(as('endpointslice-controller'), options.endpointSlice),
    endpointsMirroringController(as('endpointslicemirroring-controller')),
    ...(options.ingress
      ? routingControllers(deps, options)
      : [whileServedElsewhere(deps, (own) => routingControllers(own, options))]),
    ...(balancing ? [loadBalancerController(as('service-controller'), balancing)] : []),
    portScopeController(deps),
    namespaceController(as('namespace-controller', collectingClient), {
      resources: () => options.deletableResources().filter(({ namespaced }) => namespaced),
      ...(options.emptyRemote ? { emptyRemote: options.emptyRemote } : {}),
    }),
    garbageCollector(as('generic-garbage-collector', collectingClient), {
      resources: builtIn(options),
      ...(options.customResources ? { customResources: options.customResources } : {}),
    }),
    customResourceCleanupController(guarded(environment.client, cascadingClient), options.customResourceCleanup),
    resourceQuotaController(as('resourcequota-controller'), { resources: () => options.deletableResources() }),
    persistentVolumeController(as('persistent-volume-binder')),
    attachDetachController(as('attachdetach-controller')),
    snapshotDefinitionsController(deps),
    volumeSnapshotController(as('snapshot-controller')),
    ephemeralVolumeController(as('ephemeral-volume-controller')),
    ...resourceClaimControllers(as('resource-claim-controller', cascadingClient)),
    claimProtectionController(as('pvc-protection-controller')),
    snapshotSourceProtectionController(as('snapshot-controller')),
    volumeProtectionController(as('pv-protection-controller')),
    attributesClassProtectionController(as('volumeattributesclass-protection-controller')),
    ...(options.podAutoscaler ? [podAutoscalerController(as('horizontal-pod-autoscaler'), options.podAutoscaler)] : []),
    podGcController(as('pod-garbage-collector'), options.podGc),
    eventTtlController(deps, options.eventTtl),
    flowControlController(deps),
    ...(options.groupVersions ? [apiServicesController(deps, options.groupVersions)] : []),
    ...(options.aggregatedServers ? [apiServiceAvailabilityController(deps, options.aggregatedServers)] : []),
    ...(options.frontProxy ? [extensionAuthenticationController(deps, options.caPem, options.frontProxy)] : []),
    ...(options.kinds
      ? [validatingAdmissionPolicyStatusController(as('validatingadmissionpolicy-status-controller'), options.kinds)]
      : []),
  ];
  // Informers last to start: their first events find every handler in place. First to stop, so that nothing wakes any
  // more.
  return new ServiceGroup('controllers', [...controllers, informers], log);
}
