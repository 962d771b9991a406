/** Rules of Services. */
import { dns1123Label, dns1123Subdomain, portNumber, qualifiedName } from '../names.js';
import type { DeepReadonly } from '../object.js';
import { SOURCE_RANGES_ANNOTATION, sourceRangesOf } from '../source-ranges.js';
import { isExternal, needsHealthCheckPort } from '../strategy/service.js';
import type { Service } from '../types/core-v1.js';
import { validateCidr, validateRoutableIp } from './addresses.js';
import { validatePortReference } from './container.js';
import type { FieldErrors } from './field-errors.js';
import { validateLabels } from './metadata.js';
import { validateLoadBalancer } from './networking.js';
import { validateFamiliesUpdate, validateServiceFamilies } from './service-families.js';

const TYPES = ['ClusterIP', 'ExternalName', 'LoadBalancer', 'NodePort'];
const PROTOCOLS = ['SCTP', 'TCP', 'UDP'];

type Spec = NonNullable<DeepReadonly<Service>['spec']>;

const ONLY_BALANCERS = "may only be used when `type` is 'LoadBalancer'";

function validatePorts(errors: FieldErrors, { ports, type }: Spec): void {
  const names = new Set<string>();
  const numbers = new Set<string>();
  const nodePorts = new Set<string>();
  (ports ?? []).forEach((port, index) => {
    const at = `spec.ports[${index}]`;
    if (!port.name) {
      if ((ports ?? []).length > 1) errors.required(`${at}.name`);
    } else {
      errors.check(`${at}.name`, port.name, dns1123Label);
      if (names.has(port.name)) errors.duplicate(`${at}.name`, port.name);
      names.add(port.name);
    }
    for (const detail of portNumber(port.port ?? 0)) errors.invalid(`${at}.port`, port.port ?? 0, detail);
    if (!port.protocol) errors.required(`${at}.protocol`);
    else errors.oneOf(`${at}.protocol`, port.protocol, PROTOCOLS);
    validatePortReference(errors, `${at}.targetPort`, port.targetPort);
    errors.givenName(`${at}.appProtocol`, port.appProtocol, qualifiedName);
    if (port.nodePort && type === 'ClusterIP')
      errors.forbidden(`${at}.nodePort`, "may not be used when `type` is 'ClusterIP'");
    const key = `${port.protocol}/${port.port}`;
    if (numbers.has(key)) errors.duplicate(at, { protocol: port.protocol, port: port.port });
    numbers.add(key);
    if (!port.nodePort) return;
    const nodeKey = `${port.protocol}/${port.nodePort}`;
    if (nodePorts.has(nodeKey)) errors.duplicate(`${at}.nodePort`, port.nodePort);
    nodePorts.add(nodeKey);
  });
}

function validateAffinity(errors: FieldErrors, spec: Spec): void {
  if (!spec.sessionAffinity) errors.required('spec.sessionAffinity');
  else errors.oneOf('spec.sessionAffinity', spec.sessionAffinity, ['ClientIP', 'None']);
  const seconds = spec.sessionAffinityConfig?.clientIP?.timeoutSeconds;
  if (spec.sessionAffinity === 'ClientIP' && seconds !== undefined && (seconds <= 0 || seconds > 86400)) {
    errors.invalid(
      'spec.sessionAffinityConfig.clientIP.timeoutSeconds',
      seconds,
      'must be greater than 0 and less than 86400',
    );
  }
}

export function validateService(errors: FieldErrors, service: DeepReadonly<Service>): void {
  const spec = service.spec ?? {};
  const headless = spec.clusterIP === 'None';
  if (!spec.type) errors.required('spec.type');
  else errors.oneOf('spec.type', spec.type, TYPES);
  if (spec.type === 'ExternalName') {
    const name = (spec.externalName ?? '').replace(/\.$/, '');
    if (name === '') errors.required('spec.externalName');
    else errors.check('spec.externalName', name, dns1123Subdomain);
  } else if ((spec.ports ?? []).length === 0 && !headless) {
    errors.required('spec.ports');
  }
  validatePorts(errors, spec);
  validateLabels(errors, 'spec.selector', spec.selector);
  validateAffinity(errors, spec);
  validateServiceFamilies(errors, spec);
  (spec.externalIPs ?? []).forEach((ip, index) => validateRoutableIp(errors, `spec.externalIPs[${index}]`, ip));
  validateSourceRanges(errors, service);
  validateBalancing(errors, spec);
  validateTrafficPolicies(errors, spec);
}

function validateBalancing(errors: FieldErrors, spec: Spec): void {
  if (spec.type === 'LoadBalancer') {
    errors.givenName('spec.loadBalancerClass', spec.loadBalancerClass, qualifiedName);
    return;
  }
  for (const field of ['allocateLoadBalancerNodePorts', 'loadBalancerClass'] as const) {
    if (spec[field] !== undefined) errors.forbidden(`spec.${field}`, ONLY_BALANCERS);
  }
}

function validateTrafficPolicies(errors: FieldErrors, spec: Spec): void {
  const { externalTrafficPolicy, healthCheckNodePort } = spec;
  if (isExternal(spec)) errors.oneOf('spec.externalTrafficPolicy', externalTrafficPolicy, ['Cluster', 'Local']);
  else if (externalTrafficPolicy) {
    const text = 'may only be set for externally-accessible services';
    errors.invalid('spec.externalTrafficPolicy', externalTrafficPolicy, text);
  }
  if (healthCheckNodePort) {
    const details = needsHealthCheckPort(spec)
      ? portNumber(healthCheckNodePort)
      : ["may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"];
    for (const detail of details) errors.invalid('spec.healthCheckNodePort', healthCheckNodePort, detail);
  }
  errors.oneOf('spec.internalTrafficPolicy', spec.internalTrafficPolicy, ['Cluster', 'Local']);
  errors.oneOf('spec.trafficDistribution', spec.trafficDistribution, [
    'PreferClose',
    'PreferSameZone',
    'PreferSameNode',
  ]);
}

function validateSourceRanges(errors: FieldErrors, service: DeepReadonly<Service>): void {
  const ranges = sourceRangesOf(service);
  if (ranges.length === 0) return;
  const listed = (service.spec?.loadBalancerSourceRanges ?? []).length > 0;
  const field = listed ? 'spec.LoadBalancerSourceRanges' : `metadata.annotations[${SOURCE_RANGES_ANNOTATION}]`;
  if (service.spec?.type !== 'LoadBalancer') errors.forbidden(field, ONLY_BALANCERS);
  ranges.forEach((range, index) => validateCidr(errors, listed ? `${field}[${index}]` : field, range));
}

export function validateServiceStatus(errors: FieldErrors, { status }: DeepReadonly<Service>): void {
  validateLoadBalancer(errors, status?.loadBalancer?.ingress);
  status?.loadBalancer?.ingress?.forEach(({ ip, ipMode }, index) => {
    const field = `status.loadBalancer.ingress[${index}].ipMode`;
    if (ipMode !== undefined && !ip) errors.forbidden(field, 'may not be specified when `ip` is not set');
    else errors.oneOf(field, ipMode, ['Proxy', 'VIP']);
  });
}

export function validateServiceUpdate(
  errors: FieldErrors,
  { spec = {} }: DeepReadonly<Service>,
  { spec: old = {} }: DeepReadonly<Service>,
): void {
  validateFamiliesUpdate(errors, spec, old);
  if (
    old.loadBalancerClass !== undefined &&
    spec.type === 'LoadBalancer' &&
    spec.loadBalancerClass !== old.loadBalancerClass
  ) {
    errors.invalid('spec.loadBalancerClass', spec.loadBalancerClass, 'may not change once set');
  }
  const hasPort = needsHealthCheckPort(spec) && needsHealthCheckPort(old) && old.healthCheckNodePort;
  if (hasPort && spec.healthCheckNodePort !== old.healthCheckNodePort) {
    errors.forbidden('spec.healthCheckNodePort', 'field is immutable');
  }
}
