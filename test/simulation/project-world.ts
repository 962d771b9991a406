/**
 * Whole agents with the controller of projects, users who type Compose commands, and a model of the project's data. The
 * commands, the engine, the store and the kubelets are real. The model stands in for the points of two volumes.
 */
import { ApiError } from '../../src/api/errors.js';
import { PERSISTENTVOLUMECLAIMS } from '../../src/api/resource.js';
import type { ProjectHistory } from '../../src/api/skein/project-commands.js';
import { PROJECTS } from '../../src/api/skein/projects.js';
import { errorText } from '../../src/base/log.js';
import { seededRandom } from '../../src/base/random.js';
import { majorityState } from '../../src/cluster/majority-state.js';
import { down, restart, start, stop } from '../../src/compose/deploy/commands/lifecycle.js';
import { rewind } from '../../src/compose/deploy/commands/rewind.js';
import { rollback } from '../../src/compose/deploy/commands/rollback.js';
import { up } from '../../src/compose/deploy/commands/up.js';
import { DeployError, ReportedError } from '../../src/compose/deploy/environment.js';
import type { Undo } from '../../src/compose/deploy/operation/order.js';
import { cancel } from '../../src/compose/deploy/operation/submit.js';
import { ProjectClient } from '../../src/compose/deploy/project-client.js';
import type { Session } from '../../src/compose/deploy/session.js';
import { WORKLOADS } from '../../src/compose/translate/kinds.js';
import { translate } from '../../src/compose/translate/translate.js';
import { Warnings } from '../../src/compose/warnings.js';
import { SYSTEM_USER } from '../../src/control/apiserver/writes/executor.js';
import { projectsFeature } from '../../src/features/compose/projects/feature.js';
import { history } from '../../src/features/compose/projects/history-call.js';
import { answer } from '../../src/features/compose/projects/operation-calls.js';
import type { PeerId } from '../../src/p2p/transport.js';
import { WholeCluster, type FeatureParts } from '../simulator/sim-agent.js';
import { projectApi, type Carry, type ProjectPeer } from '../simulator/sim-project-api.js';
import { read, type Json } from '../unit/compose/project.js';

const NAME = 'shop';
const TIMEOUT_MS = 40_000;
/** Longer than the wait of `follow`. */
const SILENCE_MS = 15_000;

export interface Version {
  readonly number: number;
  readonly fails?: boolean;
  readonly undo?: Undo;
}

export type Command =
  | Version
  | 'rollback'
  | 'rollback --data'
  | 'rewind'
  | 'rewind --undo'
  | 'stop'
  | 'stop web'
  | 'start'
  | 'restart'
  | 'down'
  | 'down web'
  | 'cancel';

export interface Result {
  readonly command: Command;
  readonly isOk: boolean;
  readonly text: string;
  /** The work of the last plan that it has submitted. */
  readonly work: Json;
}

/** Every image has the version's number, and one service is in every other version. */
export const servicesOf = (number: number): string[] => ['db', number % 2 ? 'odd' : 'even', 'web'];

function composeOf({ number, fails }: Version, hasData: boolean): string {
  const services: Json = {};
  for (const name of servicesOf(number))
    services[name] = { image: `${name}:${number}`, restart: 'always', stop_grace_period: '0s', command: 'sleep 99999' };
  Object.assign(services.web, { depends_on: ['db'] }, fails && { command: ['sh', '-c', 'exit 1'] });
  if (hasData) services.db.volumes = ['data:/data', 'log:/log'];
  return JSON.stringify({ name: NAME, services, ...(hasData && { volumes: { data: {}, log: {} } }) });
}

interface Volume {
  instant: number;
  readonly points: { atMs: number; cause: string; version: string; instant: number }[];
  calledOff?: number;
  turn: Promise<unknown>;
}

export class ProjectWorld {
  readonly cluster: WholeCluster;
  readonly random;
  readonly problems: string[] = [];
  readonly results: Result[] = [];
  /** The images that have run. */
  readonly ran = new Set<string>();
  /** By the time of a rewind: the volumes that have its data, and were not returned. */
  readonly rewound = new Map<number, Set<string>>();
  /** The machine of the volumes. */
  home: string | undefined;
  /** A rewind of a volume takes this long. */
  rewindMs = () => 200;
  private readonly volumes = new Map<string, Volume>(
    ['data', 'log'].map((name) => [name, { instant: 0, points: [], turn: Promise.resolve() }]),
  );
  private readonly peers = new Map<string, ProjectPeer>();
  /** The times of the rewinds that users have confirmed. */
  private readonly confirmed = new Set<number>();
  private instants = 0;
  private isWritten = false;

  constructor(
    seed: number,
    private readonly hasData: boolean,
    readonly note: (text: string) => void = () => undefined,
  ) {
    this.random = seededRandom(seed * 7_919 + 3);
    this.cluster = new WholeCluster({ seed, peers: 3, feature: (parts) => this.featureOf(parts) });
  }

  get clock() {
    return this.cluster.sim.clock;
  }

  async found(): Promise<void> {
    // A module that is loaded at its first use would arrive at no simulated time.
    for (const name of ['controller', 'operation-run', 'adoption'])
      await import(`../../src/features/compose/projects/${name}.js`);
    await this.cluster.sim.found();
    await this.clock.run(5_000);
    this.clock.interval(250, () => void this.letPodsRun());
  }

  /** Resolves when the command has ended. Its client turns to another peer if that one is down. */
  async type(peer: number, command: Command): Promise<Result> {
    let [text, work]: [string, Json] = ['', undefined];
    const say = (line: string) => {
      text += line;
      this.note(`  ${peer}| ${line.trimEnd()}`);
    };
    const report = { progress: say, warning: say, failure: (error: unknown) => say(`error: ${errorText(error)}\n`) };
    const onSubmit = ({ order }: Json) => {
      ({ work } = order);
      if (work.type === 'rewind') this.confirmed.add(work.atMs);
    };
    const client = new ProjectClient(projectApi(this.carrier(peer, onSubmit)), this.clock, NAME, NAME);
    const session = { client, clock: this.clock, random: this.random, report, timeoutMs: TIMEOUT_MS, accepts: true };
    this.note(`${peer}$ ${JSON.stringify(command)}`);
    const isOk = await this.perform(session, command).then(
      () => true,
      (error: unknown) => {
        if (error instanceof DeployError || error instanceof ApiError) report.failure(error);
        else if (!(error instanceof ReportedError)) this.problems.push(String((error as Error).stack));
        return false;
      },
    );
    this.note(`${peer}$ ${JSON.stringify(command)} has ${isOk ? 'succeeded' : 'failed'}`);
    this.results.push({ command, isOk, text, work });
    return { command, isOk, text, work };
  }

  /** The project as the first peer that is up has it. Each workload is its image, with `stopped` if it is. */
  async state() {
    const peer = this.peers.get(this.cluster.serving[0]!.id)!;
    const list = async (kind: Json) => (await peer.client.list<Json>(kind, { namespace: NAME })).items;
    const workloads = (await Promise.all(WORKLOADS.map(list))).flat();
    const images = workloads.map(({ spec }): string => {
      const image = spec.template.spec.containers[0].image.split('@')[0];
      return spec.replicas === 0 ? `${image} stopped` : image;
    });
    const [project] = await list(PROJECTS).catch(() => []);
    const { versions } = (await peer.operation('history', Buffer.of())) as ProjectHistory;
    return { images: images.toSorted(), status: project?.status, versions };
  }

  private perform(session: Session, command: Command): Promise<unknown> {
    const approve = () => Promise.resolve();
    if (typeof command === 'object') {
      const { project, files } = read({ files: { 'compose.yaml': composeOf(command, this.hasData) } });
      const common = { namespace: NAME, storageClass: 'skein-local' };
      const source = {
        project,
        translate: (options: object) => translate(project, files, { ...common, ...options }, () => undefined),
        build: () => Promise.resolve(new Map<string, string>()),
      };
      const { undo = 'if-safe' } = command;
      return up(session, source, { services: [], deps: true, recreate: 'changed', undo, warnings: new Warnings() });
    }
    const [word, ...services] = command.split(' ');
    if (word === 'cancel') return cancel(session, false);
    if (word === 'rollback') return rollback(session, { approveData: services.length > 0 ? approve : undefined });
    if (word === 'rewind') return rewind(session, { volumes: [], approve, to: services[0] ? 'undo' : { agoMs: 0 } });
    return { stop, start, restart, down }[word!]!(session, { services, source: undefined, isByName: true });
  }

  private carrier(first: number, onSubmit: (body: Json) => void): Carry {
    return async (request) => {
      await this.clock.sleep(1 + this.random.int(5));
      const { peers } = this.cluster.sim;
      const chosen = [...peers.slice(first), ...peers].find(({ isUp }) => isUp);
      const peer = chosen && this.peers.get(chosen.id);
      const silence = new ApiError(503, 'ServiceUnavailable', 'the peer does not answer');
      if (!peer) throw silence;
      const operation = (call: string, body: Buffer) => {
        if (call === 'submit') onSubmit(JSON.parse(body.toString()));
        return peer.operation(call, body);
      };
      const { promise, resolve, reject } = Promise.withResolvers<Json>();
      const stopTimer = this.clock.timer(SILENCE_MS, () => reject(silence));
      request({ ...peer, operation }).then(resolve, reject);
      return promise.finally(stopTimer);
    };
  }

  private featureOf({ id, client, clock, random, replica }: FeatureParts) {
    const hasMajority = () => majorityState(replica.registry, replica.view?.voters ?? []).held;
    const connectAs = () => Promise.resolve(projectApi((request) => request(peer).finally(() => clock.sleep(1))));
    const deps = { client, clock, random, hasMajority, connectAs };
    const caller = { ...deps, namespace: NAME, project: NAME, user: SYSTEM_USER, mayReadSecrets: true };
    const peer: ProjectPeer = {
      client,
      operation: (call, body) => (call === 'history' ? history(caller) : answer(caller, call as Json, body)),
      data: (action, body) => this.answerData(id, peer, action, body),
    };
    this.peers.set(id, peer);
    return projectsFeature(deps);
  }

  /** The database writes to both volumes at once. */
  private async letPodsRun(): Promise<void> {
    let writer: string | undefined;
    for (const [name, { runtime }] of this.cluster.machines) {
      for (const { state, image } of (await runtime.list()).containers) {
        if (state === 'running') this.ran.add(image.split('@')[0]!);
        if (state === 'running' && image.startsWith('db:')) writer = name;
      }
    }
    this.isWritten = writer !== undefined;
    if (!writer || !this.hasData) return;
    this.home = writer;
    if (!this.isOfOneInstant) this.problems.push('the database runs on volumes of different instants');
    this.instants++;
    for (const volume of this.volumes.values()) volume.instant = this.instants;
  }

  get isOfOneInstant(): boolean {
    return new Set(Array.from(this.volumes.values(), ({ instant }) => instant)).size === 1;
  }

  private async answerData(from: PeerId, { client }: ProjectPeer, action: string, body: Json): Promise<unknown> {
    const { network, up: running } = this.cluster.sim;
    const node = this.home as PeerId;
    const isReached = () => running.some(({ id }) => id === node) && (from === node || network.reaches(from, node));
    const nowMs = Math.floor(this.clock.nowMs());
    if (action === 'points') {
      const { items } = await client.list(PERSISTENTVOLUMECLAIMS, { namespace: NAME });
      const claims = items.map(({ metadata: { name: claim, uid } }) => {
        const known = isReached() ? this.volumes.get(claim) : { points: [], refusal: 'its node does not answer' };
        return { claim, uid, createdMs: 0, project: NAME, node, ...known };
      });
      return { nowMs, claims };
    }
    const outcome = (failures: string[]) => ({ atMs: nowMs, failures, uncopied: [] });
    if (!isReached()) return action === 'changed' ? { changed: ['data'] } : outcome(['its node does not answer']);
    const all = [...this.volumes];
    if (action === 'changed') {
      const isSame = ({ points, instant }: Volume) =>
        points.some((at) => at.atMs === body.atMs && at.instant === instant);
      return { changed: all.flatMap(([claim, one]) => (isSame(one) ? [] : claim)) };
    }
    if (action === 'take') for (const [, one] of all) one.points.push({ ...body, atMs: nowMs, instant: one.instant });
    const rewinds = (body.targets ?? []).map(({ claim, toMs }: Json) => this.rewind(claim, toMs, body));
    const settled = await Promise.allSettled(rewinds);
    const failures = settled.flatMap((one) => (one.status === 'rejected' ? errorText(one.reason) : []));
    return outcome(isReached() ? failures : ['its answer was lost']);
  }

  /** A node finishes what it has begun, whoever still waits for it. */
  private rewind(claim: string, toMs: number, { atMs, version, isReturn }: Json): Promise<unknown> {
    const one = this.volumes.get(claim)!;
    const pointAt = (ms: number) => one.points.find((point) => point.atMs === ms);
    if (isReturn) one.calledOff = toMs;
    const work = async () => {
      if (one.calledOff === atMs) throw new Error('the rewind was cancelled');
      const point = pointAt(toMs);
      if (!point || pointAt(atMs)) return;
      await this.clock.sleep(300 + this.rewindMs());
      if (this.isWritten) throw new Error('a pod uses it');
      const rewindMs = isReturn ? toMs : atMs;
      if (!this.confirmed.has(rewindMs)) this.problems.push(`${claim} was rewound by no confirmed plan`);
      one.points.push({ atMs, cause: 'rewind', version, instant: one.instant });
      one.instant = point.instant;
      this.rewound.getOrInsert(rewindMs, new Set())[isReturn ? 'delete' : 'add'](claim);
      this.note(`${claim} is at the instant ${one.instant}`);
    };
    return (one.turn = one.turn.then(work, work));
  }
}
