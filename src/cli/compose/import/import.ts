/**
 * `skein up --import`: copies a project's data from this machine's Docker into its claims. The source is only read.
 *
 * All claims keep their marks until every one is verified and replicated, and no source has changed since before the
 * first byte was read. So the claims together show the project at one moment, or no service starts.
 */
import { opendirSync } from 'node:fs';
import type { Stored } from '../../../api/object.js';
import { IMPORT_COMMAND, importMarkOf, type TreeDigest } from '../../../api/storage/imports.js';
import type { PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { Project } from '../../../compose/read/project.js';
import { isBlank, requestedBytes, type ClaimPlan } from '../../../compose/translate/claims.js';
import { shortHash } from '../../../compose/translate/names.js';
import type { KnownImage } from '../../../compose/translate/options.js';
import type { Translation } from '../../../compose/translate/translate.js';
import { aboutData, type Warning } from '../../../compose/warnings.js';
import type { ConnectionFlags } from '../../connection.js';
import type { CliContext } from '../../context.js';
import { execSocket } from '../../exec-socket.js';
import { CliError, systemText } from '../../failure.js';
import { printable } from '../../printers/printable.js';
import { ClaimWatch } from '../../../compose/deploy/operation/claim-watch.js';
import { isClaim, type ProjectClient } from '../../../compose/deploy/project-client.js';
import { diskFiles } from '../project.js';
import { exchange } from './channel.js';
import { Docker, projectOf } from './docker.js';
import { localImageWarnings, movedTagWarnings } from './images.js';
import { COMPLETE, FAILED, refuseOtherData, withMark } from '../../../compose/deploy/observation/import-marks.js';
import { planImport, writersText, type ClaimImport, type Part } from './plan.js';
import { receiversFor, startReceivers, type Receiver } from './receivers.js';
import { scan, type Scan } from './scan.js';
import { amountText, leastBytes, refuseUnlessFits, sized } from './sizes.js';
import { digestAt, isCopyOf, transfer, type Ask, type OnProgress } from './transfer.js';
import { DeployError } from '../../../compose/deploy/environment.js';

const PROGRESS_MS = 2_000;
const AGAIN = 'No service was started. Run skein up --import again to go on.';

export interface ImportDeps {
  readonly client: ProjectClient;
  /** Rejects unless the user accepts the risks among them. */
  readonly announce: (warnings: readonly Warning[]) => Promise<void>;
  readonly context: CliContext;
  readonly project: Project;
  readonly flags: ConnectionFlags & { readonly allowMissingData?: true };
  readonly timeoutMs: number;
}

interface Job extends ClaimImport {
  readonly parts: readonly (Part & Scan)[];
  readonly bytes: number;
  readonly fingerprint: string;
}

function isEmpty(path: string): boolean {
  const directory = opendirSync(path);
  try {
    return directory.readSync() === null;
  } finally {
    directory.closeSync();
  }
}

const sum = (numbers: readonly number[]) => numbers.reduce((a, b) => a + b, 0);
const placeOf = (job: Job, { path }: Part) => (path === '' ? job.name : `${job.name}/${path}`);

export class Import {
  private readonly docker: Docker;
  private readonly watch: ClaimWatch;
  private receivers: readonly Receiver[] = [];

  constructor(private readonly deps: ImportDeps) {
    const { client, context, timeoutMs } = deps;
    this.docker = new Docker(context.env);
    this.watch = new ClaimWatch(client, context.clock, timeoutMs, (name, text) => this.say(`${name}: ${text}`));
  }

  /** The checks that need not wait for builds and pulls. */
  async prepare(draft: Translation): Promise<void> {
    if (process.platform !== 'linux') throw new CliError('--import reads the files of a Docker Engine on Linux');
    if (process.getuid?.() !== 0)
      throw new CliError(
        "only root can read Docker's volumes; run sudo skein up --import --kubeconfig FILE, " +
          'and give sudo the variables of your shell that the project needs with --preserve-env=NAME,NAME',
      );
    await this.docker.checkLocal();
    for (const text of await localImageWarnings(this.docker, draft, this.deps.client.namespace)) this.warn(text);
  }

  /** `translated` translates the project as if it had only the given claims. */
  async run(
    translated: (claims: PersistentVolumeClaim[]) => Translation,
    images: ReadonlyMap<string, KnownImage>,
  ): Promise<void> {
    const { client, project } = this.deps;
    const claims = (await client.objects()).filter(isClaim);
    // The claims of an unfinished import may still get another size or class.
    const translation = translated(claims.filter((claim) => importMarkOf(claim) === undefined));
    const containers = await this.docker.containers();
    const volumes = await this.docker.volumes();
    const plan = planImport({ project, translation, containers, volumes, files: { ...diskFiles, isEmpty } });
    const names = plan.claims.map(({ name }) => name);
    refuseOtherData(claims, names);
    for (const text of plan.warnings) this.warn(text);
    if (names.length === 0) {
      throw new CliError(
        `this machine has no data of the project ${project.name}; give the name that docker compose ls --all shows with -p, or leave out --import`,
      );
    }
    if (plan.mayLackData && !this.deps.flags.allowMissingData) {
      throw new CliError(
        'a volume has no source or would be left behind (see above), so a service could start without its data\n' +
          "Check the project's name (-p) and profiles. After docker compose down, name each anonymous volume in the file.\n" +
          'If nothing that you need is missing, add --allow-missing-data.',
      );
    }
    const moved = await movedTagWarnings(this.docker, project.name, containers, images);
    await this.deps.announce([...plan.hostPaths, ...moved].map(aboutData));
    for (const { name, parts } of plan.claims)
      for (const { shown, path } of parts)
        this.say(`import ${shown} into volume ${name}${path && `, directory ${path}`}`);
    await this.refuseWriters(plan.claims);
    const jobs: Job[] = [];
    for (const claim of plan.claims) jobs.push(await measured(claim));
    const bound = claims
      .flatMap((one) => (isBlank(one) ? [] : (one.metadata.name ?? [])))
      .filter((one) => !names.includes(one));
    await this.carryOut(jobs, receiversFor(translation, client, names, bound), claims);
    const own = containers.filter(({ Config }) => projectOf(Config.Labels) === project.name);
    if (own.some(({ HostConfig }) => HostConfig.RestartPolicy?.Name === 'always')) {
      this.warn(
        'Docker starts containers with restart: always again when it restarts, and they would take their ports back; ' +
          `prevent that with docker update --restart=no $(docker compose -p ${project.name} ps -aq)`,
      );
    }
  }

  private async carryOut(
    jobs: readonly Job[],
    receivers: readonly Receiver[],
    claims: readonly PersistentVolumeClaim[],
  ) {
    const { client, context, timeoutMs } = this.deps;
    const plans = jobs.map((job): ClaimPlan => ({ ...job.plan, object: withMark(job.plan.object, job.fingerprint) }));
    for (const { object } of plans) {
      if (claims.some(({ metadata }) => metadata.name === object.metadata.name) || !(await client.find(object)))
        continue;
      throw new CliError(
        `the claim ${object.metadata.name} in ${client.namespace} is not part of this project; choose another namespace with -n`,
      );
    }
    try {
      for (const job of jobs) await this.claim(job);
      this.receivers = await startReceivers(
        { client, clock: context.clock, watch: this.watch },
        receivers,
        plans,
        timeoutMs,
      );
      const present = await this.inspect(jobs);
      for (const job of jobs) {
        for (const part of job.parts) await this.copy(job, part, present.get(part));
        await this.refuseWriters(jobs);
      }
      for (const job of jobs) await this.replicate(job);
      await this.refuseChanged(jobs);
      for (const mark of [COMPLETE, undefined]) for (const job of jobs) await this.mark(job, mark);
    } catch (cause) {
      throw new CliError(
        `${cause instanceof CliError || cause instanceof DeployError ? cause.message : printable(systemText(cause))}\n${AGAIN}`,
        1,
        {
          cause,
        },
      );
    } finally {
      // The next `up` or `down` deletes a pod that is left.
      for (const { pod } of receivers) {
        await client
          .find(pod)
          .then((live) => live && client.discard(live))
          .catch(() => undefined);
      }
    }
    this.say(`Imported ${amountText(sum(jobs.map(({ bytes }) => bytes)))}. Nothing was changed in Docker.`);
  }

  /** Keeps a claim of an interrupted import from the same files. Any other goes to its machine's trash. */
  private async claim({ name, plan, bytes, fingerprint }: Job): Promise<void> {
    const { client, timeoutMs } = this.deps;
    const live = (await client.find(plan.object)) as Stored<PersistentVolumeClaim> | undefined;
    if (live && !isBlank(live)) {
      if (importMarkOf(live) === undefined) throw new CliError(`the claim ${name} changed meanwhile`);
      const size = requestedBytes(live);
      const fits = plan.hasDefaultSize ? size >= leastBytes(bytes) : size === requestedBytes(plan.object);
      const isSame =
        importMarkOf(live) === fingerprint && live.spec?.storageClassName === plan.object.spec?.storageClassName;
      if (isSame && fits && !live.metadata.deletionTimestamp) return;
      this.say(`volume ${name}: starting over, because the unfinished copy no longer matches`);
      await client.remove([live], timeoutMs);
    }
    await this.watch.renew(withMark(plan.object, fingerprint));
  }

  /** Finds the parts that an earlier run has copied, and throws unless the others fit. */
  private async inspect(jobs: readonly Job[]): Promise<Map<Part, TreeDigest>> {
    const present = new Map<Part, TreeDigest>();
    const needed = new Map<string, number>();
    for (const job of jobs) {
      const advice = "enlarge the machine's pool (volumeGigabytes)";
      refuseUnlessFits(job.name, requestedBytes(await this.liveClaim(job)), job.bytes, advice);
      const node = this.podOf(job.name).spec?.nodeName ?? '';
      for (const part of job.parts) {
        // A digest creates its directory, which must not be in the way of the part around it.
        const isBlocked = job.parts.some(
          (outer) => part.path.startsWith(outer.path && `${outer.path}/`) && outer !== part && !present.has(outer),
        );
        const digest = isBlocked ? undefined : await digestAt(this.ask, job.name, part, this.progressOf(job, part));
        if (digest && digest.entries > 0) present.set(part, digest);
        else needed.set(node, (needed.get(node) ?? 0) + part.bytes);
      }
      const { bytes: room } = await this.ask({ action: 'room', claim: job.name });
      if ((needed.get(node) ?? 0) <= Math.max(room, 0)) continue;
      throw new CliError(
        printable(
          `the files need ${amountText(needed.get(node) ?? 0)} on ${node}, which has room for ${amountText(Math.max(room, 0))}; ` +
            'free some space there, or see skein volume trash list',
        ),
      );
    }
    return present;
  }

  private async copy(job: Job, part: Part & Scan, present: TreeDigest | undefined): Promise<void> {
    const { clock } = this.deps.context;
    const place = placeOf(job, part);
    const onProgress = this.progressOf(job, part);
    const startMs = clock.monotonicMs();
    const size = `${part.entries} files, ${amountText(part.bytes)}`;
    this.say(
      `volume ${place}: ${present ? 'comparing the earlier copy of' : 'copying'} ${size} on ${this.podOf(job.name).spec?.nodeName}`,
    );
    try {
      const { isEqual, notes } = present
        ? { isEqual: await isCopyOf(part, present, onProgress), notes: [] }
        : await transfer(this.ask, job.name, part, onProgress);
      for (const note of notes) this.warn(`volume ${place}: ${note}`);
      if (!isEqual) {
        await this.mark(job, FAILED);
        throw new CliError(`the copy differs from ${printable(part.shown)}`);
      }
    } catch (cause) {
      // A writer is the likely cause of a file that vanishes or differs.
      await this.refuseChanged([job]);
      throw new CliError(printable(`volume ${place}: ${systemText(cause)}`), 1, { cause });
    }
    this.say(`volume ${place}: verified after ${((clock.monotonicMs() - startMs) / 1000).toFixed(1)} s`);
  }

  private async replicate({ name }: Job): Promise<void> {
    let isAnnounced = false;
    const onProgress = () => {
      if (!isAnnounced) this.say(`volume ${name}: waiting for its copy on another machine`);
      isAnnounced = true;
    };
    const { state } = await this.ask({ action: 'replicate', claim: name }, { onProgress });
    if (state === 'copied') this.say(`volume ${name}: replicated`);
    if (state === 'no-machine') this.warn(`the volume ${name} has no copy, because no other machine can take one`);
    if (state === 'refused')
      throw new CliError(
        `no other machine accepts a copy of the volume ${name}; make room there, or use --storage-class skein-local`,
      );
  }

  private async refuseWriters(claims: readonly ClaimImport[]): Promise<void> {
    const directories = claims.flatMap(({ parts }) => parts.map(({ directory }) => directory));
    const text = writersText(this.deps.project.name, await this.docker.containers(), directories, diskFiles);
    if (text !== undefined) throw new CliError(text);
  }

  private async refuseChanged(jobs: readonly Job[]): Promise<void> {
    await this.refuseWriters(jobs);
    for (const part of jobs.flatMap(({ parts }) => parts)) {
      if ((await scan(part)).fingerprint !== part.fingerprint)
        throw new CliError(printable(`${part.shown} changed during the copy; stop whatever writes to it`));
    }
  }

  private async liveClaim({ name, plan }: Job): Promise<Stored<PersistentVolumeClaim>> {
    const live = await this.deps.client.find(plan.object);
    if (!live || !isClaim(live) || live.metadata.deletionTimestamp)
      throw new CliError(`the claim ${name} was deleted by somebody else`);
    return live;
  }

  private async mark(job: Job, mark: string | undefined): Promise<void> {
    const live = await this.liveClaim(job);
    if (![job.fingerprint, COMPLETE].includes(importMarkOf(live) ?? ''))
      throw new CliError(`the claim ${job.name} changed meanwhile`);
    const { metadata, spec, ...object } = job.plan.object;
    const { resources = {}, accessModes = [] } = live.spec ?? {};
    const same = {
      ...object,
      metadata: { ...metadata, uid: live.metadata.uid },
      spec: { ...spec, resources, accessModes },
    };
    await this.deps.client.apply(withMark(same, mark));
  }

  private podOf(claim: string): Pod {
    const receiver = this.receivers.find(({ claims }) => claims.includes(claim));
    if (!receiver) throw new Error(`no service uses the claim ${claim}`);
    return receiver.pod;
  }

  private readonly ask: Ask = (request, options = {}) => {
    const { flags, context } = this.deps;
    const query = new URLSearchParams({ container: 'image', stdin: 'true', stdout: 'true', command: IMPORT_COMMAND });
    query.append('command', JSON.stringify(request));
    const socket = execSocket(this.podOf(request.claim), query, flags, context);
    return exchange<typeof request.action>(socket, context.clock, options);
  };

  private progressOf(job: Job, part: Part & Scan): OnProgress {
    const { clock } = this.deps.context;
    let last = { step: '', bytes: 0, atMs: clock.monotonicMs() };
    return (step, bytes) => {
      const atMs = clock.monotonicMs();
      if (step !== last.step) last = { step, bytes, atMs };
      if (atMs - last.atMs < PROGRESS_MS) return;
      const percent = Math.min(Math.floor((100 * bytes) / part.archiveBytes), 99);
      const rate = amountText((1000 * (bytes - last.bytes)) / (atMs - last.atMs));
      this.say(`volume ${placeOf(job, part)}: ${step}, ${percent} %, ${rate}/s`);
      last = { step, bytes, atMs };
    };
  }

  private say(text: string): void {
    this.deps.context.stdout.write(`${printable(text)}\n`);
  }

  private warn(text: string): void {
    this.deps.context.stderr.write(`Warning: ${printable(text)}\n`);
  }
}

async function measured(claim: ClaimImport): Promise<Job> {
  const parts: (Part & Scan)[] = [];
  for (const part of claim.parts) parts.push({ ...part, ...(await scan(part)) });
  const bytes = sum(parts.map((part) => part.bytes));
  const fingerprint = shortHash(parts.map((part) => [part.path, part.fingerprint]));
  return { ...claim, plan: sized(claim.plan, bytes), parts, bytes, fingerprint };
}
