/**
 * Carries out the steps of `level-plan.ts`. Any number of peers may do that at once: each write names the version that
 * it is based on. Nothing is migrated without a majority, because the writes of a peer with old objects would replace
 * newer ones in the merge.
 */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { uuid, type Random } from '../../base/random.js';
import { ApiError, isNotFound, type Status } from '../../api/errors.js';
import type { KubeObject, Stored } from '../../api/object.js';
import { awaitsUpgrade, PREVIOUS_LEVEL } from '../../api/previous-release.js';
import { CONFIGMAPS, DEPLOYMENTS, NAMESPACES, NODES, type ResourceRef } from '../../api/resource.js';
import {
  LEVEL_NAME,
  LEVEL_NAMESPACE,
  levelConfigMap,
  levelRecordIn,
  type LevelRecord,
  type UpgradeProgress,
} from '../../api/skein/cluster-level.js';
import { RUNNER, RUNNER_LABEL, runnerNamespace } from '../../api/skein/git-sources.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import { laggardsOf } from '../../api/upgrade-laggards.js';
import type { Client } from '../../client/client.js';
import type { LevelRaise } from '../../cluster/level-raise.js';
import { majorityState } from '../../cluster/majority-state.js';
import { FIRST_FORMAT, FORMATS } from '../../api/formats.js';
import { levelOf } from '../../store/replication/peer-registry.js';
import type { Replica } from '../../store/replication/replica.js';
import { dueMigration, planLevel, type LevelFacts } from './level-plan.js';
import type { Migration } from '../../migrations/migration.js';

export interface LevelKeeperDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly replica: Pick<Replica, 'registry' | 'view' | 'get' | 'list' | 'write'>;
  readonly migrations: readonly Migration[];
  /** The cluster was created by this build, and has nothing to migrate. */
  readonly isNew: boolean;
}

const MAX_FAILURE_CHARS = 500;

export class LevelKeeper {
  constructor(private readonly deps: LevelKeeperDeps) {}

  get hasMajority(): boolean {
    const { registry, view } = this.deps.replica;
    return majorityState(registry, view?.voters ?? []).held;
  }

  /** Whether the stored objects may have a form that this build does not know, as far as this peer can tell. */
  get isBehind(): boolean {
    return !this.deps.isNew && dueMigration(this.facts(this.stored)) !== undefined;
  }

  /** Undefined when no upgrade is under way. */
  get progress(): UpgradeProgress | undefined {
    const facts = this.facts(this.stored);
    const { record, format, newest } = facts;
    if (record.level >= newest && !dueMigration(facts)) return undefined;
    const canGoBack = format < newest;
    return { ...record, target: newest, canGoBack, waitingFor: canGoBack ? facts.waitingFor() : [] };
  }

  /** Takes every step that is possible now. Resolves with whether none is left. */
  async advance(client: Client): Promise<boolean> {
    while (this.hasMajority) {
      const map = await client.get(CONFIGMAPS, LEVEL_NAMESPACE, LEVEL_NAME).catch((error: unknown) => {
        if (!isNotFound(error)) throw error;
        return undefined;
      });
      const save = (record: LevelRecord) => client[map ? 'update' : 'create'](CONFIGMAPS, levelConfigMap(record, map));
      const facts = this.facts(map);
      if (!map && this.deps.isNew && facts.format === facts.newest) {
        await save({ level: facts.format, migration: facts.migrations.at(-1)?.number ?? 0 });
        continue;
      }
      const step = planLevel(facts);
      if (step.do === 'nothing' || step.do === 'wait') return step.do === 'nothing';
      if (step.do === 'record') await save(step.record);
      else if (step.do === 'raise') await this.raise(step.format);
      else await this.migrate(client, step.migration, facts.record, save);
    }
    return false;
  }

  private async migrate(
    client: Client,
    migration: Migration,
    record: LevelRecord,
    save: (record: LevelRecord) => Promise<unknown>,
  ): Promise<void> {
    const { number, name } = migration;
    try {
      const [{ objects }, { migrateObjects }] = await Promise.all([
        migration.load(),
        import('../../migrations/objects.js'),
      ]);
      const writes = objects ? await migrateObjects(client, objects) : 0;
      if (writes > 0) this.deps.log.info('migrated objects', { migration: name, writes });
    } catch (error) {
      const failure = `migration ${number} (${name}): ${errorText(error)}`.slice(0, MAX_FAILURE_CHARS);
      if (failure !== record.failure) await save({ ...record, failure });
      throw error;
    }
    await save({ ...record, migration: number, failure: undefined });
  }

  private async raise(raiseLevel: number): Promise<void> {
    const { replica, random } = this.deps;
    const { code, body } = await replica.write(uuid(random), { raiseLevel } satisfies LevelRaise);
    if (code >= 300) throw ApiError.fromStatus(body as Partial<Status>);
  }

  private get stored(): Stored<ConfigMap> | undefined {
    return this.find(CONFIGMAPS, LEVEL_NAMESPACE, LEVEL_NAME);
  }

  private find<T extends KubeObject>({ group, resource }: ResourceRef<T>, namespace: string, name: string) {
    return this.deps.replica.get({ group, resource, namespace, name }) as Stored<T> | undefined;
  }

  private facts(map: Stored<ConfigMap> | undefined): LevelFacts {
    const { clock, replica, migrations } = this.deps;
    return {
      nowMs: clock.nowMs(),
      record: levelRecordIn(map),
      format: levelOf(replica.registry),
      newest: FORMATS.newest,
      previous: PREVIOUS_LEVEL,
      migrations,
      waitingFor: () => this.waitingFor(),
    };
  }

  private waitingFor(): string[] {
    const { replica } = this.deps;
    const peers = replica.registry?.peers.filter(({ newest = FIRST_FORMAT }) => newest < FORMATS.newest) ?? [];
    const sources = replica.list(NAMESPACES).flatMap(({ metadata }) => metadata.labels?.[RUNNER_LABEL] ?? []);
    const runners = new Map(sources.map((source) => [source, this.find(DEPLOYMENTS, runnerNamespace(source), RUNNER)]));
    const others = laggardsOf({ nodes: replica.list(NODES), witnesses: [], runners }, awaitsUpgrade);
    return [...new Set([...peers.map(({ id, name }) => name || id), ...others])].toSorted();
  }
}
