/** The registry's manifests and tags, read and written through the API. Reads see every push that was acknowledged. */
import { isAlreadyExists, isNotFound } from '../../../api/errors.js';
import { RegistryError } from '../../../api/registry/errors.js';
import { isDigest, type Repository } from '../../../api/registry/names.js';
import {
  RECORD_LABEL,
  RECORD_NAMESPACE,
  recordName,
  recordOf,
  toConfigMap,
  type ImageRecord,
  type ManifestRecord,
} from '../../../api/registry/records.js';
import { CONFIGMAPS, NAMESPACES } from '../../../api/resource.js';
import type { ConfigMap, Namespace } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';

const unlessAbsent = (error: unknown) => {
  if (!isNotFound(error)) throw error;
  return undefined;
};

/** The records of a deleted namespace may outlive it, and are not those of a later namespace of the same name. */
const isOwnedBy = ({ metadata }: ConfigMap, namespace: Namespace | undefined) =>
  namespace !== undefined && (metadata.ownerReferences ?? []).some(({ uid }) => uid === namespace.metadata.uid);

export class Catalog {
  constructor(private readonly client: Client) {}

  /** Resolves a tag or digest. Throws `MANIFEST_UNKNOWN`. */
  async resolve(repository: Repository, reference: string): Promise<ManifestRecord> {
    const digest = isDigest(reference) ? reference : (await this.get(repository, reference))?.digest;
    const record = digest === undefined ? undefined : await this.get(repository, digest);
    if (record?.kind === 'manifest') return record;
    throw new RegistryError(
      'MANIFEST_UNKNOWN',
      `${repository.path}${isDigest(reference) ? '@' : ':'}${reference} is not in the registry`,
    );
  }

  async records(namespace: string): Promise<ImageRecord[]> {
    const labelSelector = `${RECORD_LABEL}=${namespace}`;
    const { items } = await this.client.list(CONFIGMAPS, { namespace: RECORD_NAMESPACE, labelSelector });
    const owner = await this.namespace(namespace);
    return items
      .filter((map) => isOwnedBy(map, owner))
      .flatMap((map) => recordOf(map) ?? [])
      .filter(({ repository }) => repository.namespace === namespace);
  }

  /** Throws `NAME_UNKNOWN` unless images can be pushed to the namespace. */
  async uidOf(name: string): Promise<string> {
    const { metadata } = (await this.namespace(name)) ?? {};
    if (metadata?.uid && !metadata.deletionTimestamp) return metadata.uid;
    throw new RegistryError('NAME_UNKNOWN', `there is no namespace ${name}: an image's name begins with its namespace`);
  }

  /** The uid of the namespace, also while it is being deleted. */
  async findUid(name: string): Promise<string | undefined> {
    return (await this.namespace(name))?.metadata.uid;
  }

  /**
   * Replacing a record also restarts the time for which it counts as unused.
   * @param owner the uid that the namespace had when the push began.
   */
  async put(record: ImageRecord, owner: string): Promise<void> {
    const { namespace } = record.repository;
    if ((await this.uidOf(namespace)) !== owner)
      throw new RegistryError('NAME_UNKNOWN', `the namespace ${namespace} was deleted during the push`);
    const map = toConfigMap(record, owner);
    try {
      await this.client.create(CONFIGMAPS, map);
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
      await this.client.update(CONFIGMAPS, map);
    }
  }

  /**
   * A manifest is removed together with its tags. What only the removed name has led to expires. Throws
   * `MANIFEST_UNKNOWN`.
   */
  async remove(repository: Repository, reference: string): Promise<void> {
    const { digest, manifests } = await this.resolve(repository, reference);
    const own = (await this.records(repository.namespace)).filter((one) => one.repository.path === repository.path);
    const tagsOf = (target: string) =>
      own.flatMap((one) => (one.kind === 'tag' && one.digest === target ? one.tag : []));
    const tags = tagsOf(reference);
    const isLast = reference === digest || tagsOf(digest).length === 1;
    const entries = manifests.map((one) => one.digest).filter((one) => tagsOf(one).length === 0);
    const owner = await this.uidOf(repository.namespace);
    for (const one of isLast ? own : [])
      if (one.kind === 'manifest' && [digest, ...entries].includes(one.digest) && one.digest !== reference)
        await this.client.update(CONFIGMAPS, toConfigMap({ ...one, expires: true }, owner)).catch(unlessAbsent);
    for (const one of [...tags, reference])
      await this.client.delete(CONFIGMAPS, RECORD_NAMESPACE, recordName(repository, one)).catch(unlessAbsent);
  }

  private async get(repository: Repository, reference: string): Promise<ImageRecord | undefined> {
    const map = await this.client
      .get(CONFIGMAPS, RECORD_NAMESPACE, recordName(repository, reference))
      .catch(unlessAbsent);
    return map && isOwnedBy(map, await this.namespace(repository.namespace)) ? recordOf(map) : undefined;
  }

  private namespace(name: string): Promise<Namespace | undefined> {
    return this.client.get(NAMESPACES, '', name).catch(unlessAbsent);
  }
}
