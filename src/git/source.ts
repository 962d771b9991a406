/** The objects of one source in the cluster, as both the commands and the runner read them. */
import { isConflict, isNotFound } from '../api/errors.js';
import type { KubeObject, Stored } from '../api/object.js';
import { CONFIGMAPS, SECRETS, type ResourceRef } from '../api/resource.js';
import {
  dataOf,
  KEYS,
  REPORT,
  reportIn,
  requested,
  runnerNamespace,
  SETTINGS,
  settingsIn,
  STATUS,
  statusIn,
  type GitReport,
  type GitSettings,
  type GitStatus,
} from '../api/skein/git-sources.js';
import type { Secret } from '../api/types/core-v1.js';
import { pathOf, withTypeMeta, type HttpClient } from '../client/http-client.js';
import { DeployError } from '../compose/deploy/environment.js';

/** The others are those of `git-variables.ts`. */
type KeyName = 'sshKey' | 'sshPublicKey' | 'ageIdentity' | 'token' | 'statusToken' | 'variables';
export type Keys = { readonly [Name in KeyName]?: string | undefined } & Readonly<Record<string, string | undefined>>;

export const unlessMissing = (error: unknown): undefined => {
  if (!isNotFound(error)) throw error;
  return undefined;
};

const keysIn = (secret: Secret | undefined): Keys =>
  Object.fromEntries(
    Object.entries(secret?.data ?? {}).map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]),
  );

export class GitSource {
  readonly namespace: string;

  constructor(
    readonly client: HttpClient,
    readonly name: string,
  ) {
    this.namespace = runnerNamespace(name);
  }

  find<T extends KubeObject>(
    resource: ResourceRef<T>,
    namespace: string,
    name: string,
  ): Promise<Stored<T> | undefined> {
    return this.client.get(resource, namespace, name).catch(unlessMissing);
  }

  async apply(resource: ResourceRef, object: KubeObject & { readonly data?: object }): Promise<void> {
    await this.client.connection.request({
      method: 'PATCH',
      path: pathOf(resource, object.metadata.namespace, object.metadata.name),
      query: { fieldManager: 'skein-git', force: true },
      contentType: 'application/apply-patch+yaml',
      body: JSON.stringify(withTypeMeta(resource, object)),
    });
  }

  async findSettings(): Promise<GitSettings | undefined> {
    return settingsIn(await this.find(CONFIGMAPS, this.namespace, SETTINGS));
  }

  async settings(): Promise<GitSettings> {
    return (await this.findSettings()) ?? Promise.reject(this.missing());
  }

  /** Keeps what another command changes at the same time. */
  async change(changes: (settings: GitSettings) => Partial<GitSettings>): Promise<GitSettings> {
    for (let attempt = 1; ; attempt++) {
      const object = await this.find(CONFIGMAPS, this.namespace, SETTINGS);
      const before = settingsIn(object);
      if (!object || !before) throw this.missing();
      const settings = { ...before, ...changes(before) };
      try {
        await this.client.update(CONFIGMAPS, { ...object, data: dataOf(settings) });
        return settings;
      } catch (error) {
        if (!isConflict(error) || attempt === 5) throw error;
      }
    }
  }

  /** Asks the runner to look now, and to try again what has failed. */
  request(changes: Partial<GitSettings> = {}, sync: Partial<GitSettings['sync']> = {}): Promise<GitSettings> {
    return this.change((before) => ({ ...changes, sync: requested(before, sync).sync }));
  }

  async status(): Promise<GitStatus> {
    return statusIn(await this.find(CONFIGMAPS, this.namespace, STATUS));
  }

  async keys(): Promise<Keys> {
    return keysIn(await this.find(SECRETS, this.namespace, KEYS));
  }

  /** Keeps what another command changes at the same time. */
  async changeKeys(changes: (keys: Keys) => Readonly<Record<string, string>>): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const object = await this.find(SECRETS, this.namespace, KEYS);
      if (!object) throw this.missing();
      const entries = Object.entries(changes(keysIn(object)));
      const data = Object.fromEntries(entries.map(([key, value]) => [key, Buffer.from(value).toString('base64')]));
      try {
        await this.client.update(SECRETS, { ...object, data: { ...object.data, ...data } });
        return;
      } catch (error) {
        if (!isConflict(error) || attempt === 5) throw error;
      }
    }
  }

  async report(namespace: string): Promise<GitReport | undefined> {
    return reportIn(await this.find(CONFIGMAPS, namespace, REPORT));
  }

  missing(): DeployError {
    return new DeployError(`there is no Git source ${this.name}; see skein git ls`);
  }
}
