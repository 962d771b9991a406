/** The environment of a container: service variables, `envFrom`, `env` with its sources and `$(VAR)` expansion. */
import { ownValue } from '../../base/own-value.js';
import type { Stored } from '../../api/object.js';
import type { Container, EnvVar, FileKeySelector, Pod, Service } from '../../api/types/core-v1.js';
import { podField, resourceField, type DownwardFacts } from '../../volumes/mounts/downward.js';
import type { ObjectSource } from '../../volumes/mounts/object-source.js';

/** The pod's own mistake or a missing object: shown as `CreateContainerConfigError`. */
export class ContainerConfigError extends Error {
  readonly code = 'ERR_CONTAINER_CONFIG';
}

export type Environment = readonly (readonly [name: string, value: string])[];

export async function environmentOf(
  pod: Stored<Pod>,
  spec: Container,
  objects: ObjectSource,
  facts: DownwardFacts,
  volumes: Context['volumes'] = new Map(),
): Promise<Environment> {
  const namespace = pod.metadata.namespace;
  const services = await serviceVariables(pod, objects);
  const result = new Map<string, string>();
  const spend = sizeBudget();
  const set = (name: string, value: string) => result.set(spend(name), spend(value));
  for (const source of spec.envFrom ?? []) {
    const { configMapRef, secretRef, prefix = '' } = source;
    if (configMapRef) {
      const name = configMapRef.name ?? '';
      const map = await objects.configMap(namespace, name);
      if (!map && configMapRef.optional !== true) throw new ContainerConfigError(`configmap "${name}" not found`);
      for (const [key, value] of Object.entries(map?.data ?? {})) set(prefix + key, value);
    }
    if (secretRef) {
      const name = secretRef.name ?? '';
      const secret = await objects.secret(namespace, name);
      if (!secret && secretRef.optional !== true) throw new ContainerConfigError(`secret "${name}" not found`);
      for (const [key, value] of Object.entries(secret?.data ?? {})) set(prefix + key, decoded(value));
    }
  }
  const lookup = (name: string) => result.get(name) ?? services.get(name);
  for (const variable of spec.env ?? []) {
    const value = variable.valueFrom
      ? await valueFrom(variable, { pod, spec, namespace, objects, facts, volumes })
      : expand(variable.value ?? '', lookup);
    if (value !== undefined) set(variable.name, value);
  }
  for (const [name, value] of services) if (!result.has(name)) result.set(name, value);
  return [...result];
}

interface Context {
  readonly pod: Stored<Pod>;
  readonly spec: Container;
  readonly namespace: string;
  readonly objects: ObjectSource;
  readonly facts: DownwardFacts;
  readonly volumes: ReadonlyMap<string, { readonly path: string }>;
}

async function valueFromFile({ volumeName, path, key, optional }: FileKeySelector, { volumes }: Context) {
  const volume = volumes.get(volumeName);
  if (!volume) throw new ContainerConfigError(`cannot find the volume "${volumeName}" referenced by FileKeyRef`);
  const { readEnvFile, valueInEnvFile } = await import('./env-files.js');
  const value = await readEnvFile(volume.path, path)
    .then((text) => valueInEnvFile(text ?? '', key))
    .catch((error: Error) => {
      throw new ContainerConfigError(`couldn't parse env file "${path}": ${error.message}`);
    });
  if (value !== undefined || optional === true) return value;
  throw new ContainerConfigError(`environment variable key "${key}" not found in file "${path}"`);
}

async function valueFrom({ valueFrom: from }: EnvVar, context: Context): Promise<string | undefined> {
  const { pod, spec, namespace, objects, facts } = context;
  try {
    if (from?.fieldRef) return podField(pod, from.fieldRef.fieldPath, facts) ?? '';
    if (from?.resourceFieldRef) return resourceField(pod, from.resourceFieldRef, spec.name, facts);
  } catch (error) {
    throw new ContainerConfigError(error instanceof Error ? error.message : String(error));
  }
  if (from?.fileKeyRef) return valueFromFile(from.fileKeyRef, context);
  if (from?.configMapKeyRef) {
    const { name = '', key, optional } = from.configMapKeyRef;
    const map = await objects.configMap(namespace, name);
    const value = ownValue(map?.data, key);
    if (value !== undefined || optional === true) return value;
    throw new ContainerConfigError(
      map ? `couldn't find key ${key} in ConfigMap ${namespace}/${name}` : `configmap "${name}" not found`,
    );
  }
  if (from?.secretKeyRef) {
    const { name = '', key, optional } = from.secretKeyRef;
    const secret = await objects.secret(namespace, name);
    const value = ownValue(secret?.data, key);
    if (value !== undefined) return decoded(value);
    if (optional === true) return undefined;
    throw new ContainerConfigError(
      secret ? `couldn't find key ${key} in Secret ${namespace}/${name}` : `secret "${name}" not found`,
    );
  }
  return '';
}

const decoded = (value: string) => Buffer.from(value, 'base64').toString('utf8');

type Lookup = (name: string) => string | undefined;

/** `$(NAME)` becomes the variable's value, `$$` a dollar; what is not known stays as written. */
export function expand(text: string, lookup: Lookup): string {
  const spend = sizeBudget();
  return text.replace(/\$\$|\$\(([^)]*)(\)?)/g, (whole, name: string | undefined, closed: string) => {
    if (name === undefined) return '$';
    return closed ? spend(lookup(name) ?? whole) : whole.split('$$').join('$');
  });
}

/** A container's command or arguments, expanded. */
export function expandAll(words: readonly string[], env: Environment): string[] {
  const values = new Map(env);
  const spend = sizeBudget();
  return words.map((word) => spend(expand(word, (name) => values.get(name))));
}

/**
 * Linux starts no program whose arguments and environment exceed 6 MiB. References to variables can multiply far beyond
 * that.
 */
const MAX_CHARACTERS = 6 * 1024 * 1024;

/** Counts the texts that pass through it, and throws once they are too long together. */
function sizeBudget(): (text: string) => string {
  let left = MAX_CHARACTERS;
  return (text) => {
    // The kernel also counts a pointer for each.
    left -= text.length + 8;
    if (left < 0) throw new ContainerConfigError('the environment variables or arguments exceed 6 MiB');
    return text;
  };
}

/** `<NAME>_SERVICE_HOST` and its kin, for the API's own service always and for the namespace's unless unwished. */
async function serviceVariables(pod: Stored<Pod>, objects: ObjectSource): Promise<Map<string, string>> {
  const namespace = pod.metadata.namespace;
  const services = (await objects.services('default')).filter(({ metadata }) => metadata.name === 'kubernetes');
  if (pod.spec?.enableServiceLinks !== false) {
    const own = await objects.services(namespace);
    services.push(...own.filter(({ metadata }) => namespace !== 'default' || metadata.name !== 'kubernetes'));
  }
  const result = new Map<string, string>();
  for (const service of services) for (const [name, value] of linksOf(service)) result.set(name, value);
  return result;
}

const variableName = (name: string) => name.toUpperCase().replace(/-/g, '_');

function* linksOf(service: Stored<Service>): Generator<readonly [string, string]> {
  const { clusterIP, ports = [] } = service.spec ?? {};
  if (!clusterIP || clusterIP === 'None') return;
  const prefix = variableName(service.metadata.name);
  const host = clusterIP.includes(':') ? `[${clusterIP}]` : clusterIP;
  const [first] = ports;
  if (!first) return;
  yield [`${prefix}_SERVICE_HOST`, clusterIP];
  yield [`${prefix}_SERVICE_PORT`, String(first.port)];
  for (const { name, port } of ports) if (name) yield [`${prefix}_SERVICE_PORT_${variableName(name)}`, String(port)];
  const url = (port: number, protocol = 'TCP') => `${protocol.toLowerCase()}://${host}:${port}`;
  yield [`${prefix}_PORT`, url(first.port, first.protocol)];
  for (const { port, protocol = 'TCP' } of ports) {
    const link = `${prefix}_PORT_${port}_${protocol}`;
    yield [link, url(port, protocol)];
    yield [`${link}_PROTO`, protocol.toLowerCase()];
    yield [`${link}_PORT`, String(port)];
    yield [`${link}_ADDR`, clusterIP];
  }
}
