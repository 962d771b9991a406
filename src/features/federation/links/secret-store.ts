/** A cluster's links and link tokens, as Secrets in kube-system. */
import type { Stored } from '../../../api/object.js';
import { isAlreadyExists, isConflict, isNotFound } from '../../../api/errors.js';
import { LINK_LABEL, LINK_NAMESPACE, LINK_SECRET_TYPE } from '../../../api/skein/links.js';
import { SECRETS } from '../../../api/resource.js';
import type { Secret } from '../../../api/types/core-v1.js';
import { Informer, type InformerDeps } from '../../../client/informer.js';
import { parseStored, type RecordStore } from './records.js';

const PREFIX = 'skein-';
const SELECTION = { namespace: LINK_NAMESPACE, labelSelector: LINK_LABEL };
const MAX_CONFLICTS = 10;

const valueOf = ({ data }: Secret) => parseStored(Buffer.from(data?.['record'] ?? '', 'base64').toString());
const dataOf = (value: object) => ({ record: Buffer.from(JSON.stringify(value)).toString('base64') });

const recordsOf = (secrets: readonly Stored<Secret>[]) =>
  new Map(
    secrets
      .filter(({ type, metadata }) => type === LINK_SECRET_TYPE && metadata.name?.startsWith(PREFIX))
      .map((secret) => [secret.metadata.name.slice(PREFIX.length), valueOf(secret)]),
  );

export class SecretStore implements RecordStore {
  readonly name = 'link-records';
  private readonly secrets: Informer<Secret>;

  constructor(private readonly deps: InformerDeps) {
    this.secrets = new Informer(deps, SECRETS, SELECTION);
  }

  async start(): Promise<void> {
    await this.secrets.start();
    await this.secrets.synced;
  }

  stop(): Promise<void> {
    return this.secrets.stop();
  }

  cached(): ReadonlyMap<string, unknown> {
    return recordsOf(this.secrets.list());
  }

  onChange(listener: () => void): void {
    this.secrets.addHandler({ onUpsert: listener, onDelete: listener });
  }

  async read(): Promise<ReadonlyMap<string, unknown>> {
    return recordsOf((await this.deps.client.list(SECRETS, SELECTION)).items);
  }

  create(key: string, value: object): Promise<boolean> {
    const metadata = { name: PREFIX + key, namespace: LINK_NAMESPACE, labels: { [LINK_LABEL]: 'true' } };
    const secret: Secret = { metadata, type: LINK_SECRET_TYPE, data: dataOf(value) };
    return unless(isAlreadyExists, this.deps.client.create(SECRETS, secret));
  }

  async update(key: string, change: (value: unknown) => object): Promise<boolean> {
    const { client } = this.deps;
    const write = async () => {
      const secret = await client.get(SECRETS, LINK_NAMESPACE, PREFIX + key);
      await client.update(SECRETS, { ...secret, data: dataOf(change(valueOf(secret))) });
    };
    for (let conflicts = 0; ; conflicts++) {
      try {
        return await unless(isNotFound, write());
      } catch (error) {
        if (!isConflict(error) || conflicts === MAX_CONFLICTS) throw error;
      }
    }
  }

  delete(key: string): Promise<boolean> {
    return unless(isNotFound, this.deps.client.delete(SECRETS, LINK_NAMESPACE, PREFIX + key));
  }
}

async function unless(isExpected: (error: unknown) => boolean, write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (isExpected(error)) return false;
    throw error;
  }
}
