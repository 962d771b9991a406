/** Runs `up` for one project of a commit if it needs that, and records the outcome. */
import { ApiError } from '../../api/errors.js';
import type { KubeObject } from '../../api/object.js';
import { oneLine } from '../../api/problems/text.js';
import { CONFIGMAPS } from '../../api/resource.js';
import { shortHash } from '../../api/skein/compose-names.js';
import { departureOf, servicesLeftBy } from '../../api/skein/git-running.js';
import {
  dataOf,
  pinText,
  REPORT,
  shortCommit,
  type GitDeployment,
  type GitSettings,
} from '../../api/skein/git-sources.js';
import { systemRandom } from '../../base/random.js';
import { DeployError, PullError, ReportedError } from '../../compose/deploy/environment.js';
import { observe } from '../../compose/deploy/observation/observe.js';
import { isWorkload, ProjectClient } from '../../compose/deploy/project-client.js';
import type { Source } from '../../compose/deploy/images/resolve.js';
import type { Session } from '../../compose/deploy/session.js';
import { up } from '../../compose/deploy/commands/up.js';
import { readHistory } from '../../compose/deploy/versions/versions.js';
import { ComposeError } from '../../compose/problems.js';
import { translate } from '../../compose/translate/translate.js';
import { byHash, linesOf, type Warning } from '../../compose/warnings.js';
import type { TreeFiles } from '../repository/tree.js';
import { withBases } from './build-plan.js';
import { BuilderUnavailable, buildImage, isInRegistry } from './builds.js';
import { abandon, isPending, postCommitStatus } from './commit-status.js';
import { failureText, type Run } from './context.js';
import { unversionedAfter } from './history.js';
import { DeploymentLog, maskOf } from './log.js';
import { adviceFor, checkHostPaths, checkPodSecurity, closingPorts } from './pod-security.js';
import { filesOf, inputsOf, readAt, type Inputs, type Place, type Revision } from './projects.js';

/** How long a deployment waits for an image that CI may still be building. */
export const WAIT_MS = 30 * 60_000;
const REPORT_MS = 2_000;
const MAX_WARNINGS = 200;

export interface Target extends Place {
  readonly name: string;
  readonly namespace: string;
  /** The commit or tag that the user has chosen in place of the branch. */
  readonly pin?: string | undefined;
}

type Prepared = ReturnType<typeof readAt> & Inputs & { readonly files: TreeFiles };

class Held extends DeployError {}

/** Whether a deployment runs again although its files are the same. */
export function runsAgain({ result, namespace, sync: answered }: GitDeployment, { sync }: GitSettings): boolean {
  if (result === 'Deploying' || result === 'Waiting') return true;
  const isForced = sync.isForced === true || sync.forced?.includes(namespace) === true;
  return answered !== sync.number && (result !== 'Deployed' || isForced);
}

const mayPass = (error: unknown) =>
  error instanceof PullError || error instanceof BuilderUnavailable || (error instanceof ApiError && error.code >= 429);

const workloadsOf = async ({ source, clock }: Run, { name, namespace }: Target) =>
  (await new ProjectClient(source.client, clock, name, namespace).running()).filter(isWorkload);

/** Whether a request to pull tags again applies. It does not undo what a user has done by hand. */
async function pullsAgain(run: Run, target: Target, before: GitDeployment): Promise<boolean> {
  const { sync } = run.settings;
  if (!sync.pulls || !before.pulls || before.sync === sync.number || run.status.current.sync === sync.number)
    return false;
  return departureOf(before, await workloadsOf(run, target)) === undefined;
}

class Attempt {
  /** The failure of a rollout, which `up` reports before it rolls back. */
  private cause: unknown;
  private risks: readonly Warning[] = [];
  private reported = '';
  private reporting = Promise.resolve();

  constructor(
    private readonly run: Run,
    private readonly target: Target,
    private readonly log: DeploymentLog,
    private state: GitDeployment,
  ) {}

  async perform(prepared: Prepared | ComposeError, isResumed: boolean): Promise<void> {
    const { commit, branch, subject, pin } = this.state;
    this.log.write(
      `Deploying ${shortCommit(commit)} ${pin ? `(pinned to ${pinText(pin)})` : `of ${branch}`}: ${subject}\n`,
    );
    await this.save({});
    // GitLab refuses a second `pending`.
    if (!isResumed) await postCommitStatus(this.run, this.state, this.log);
    const cancel = this.run.clock.interval(REPORT_MS, () => void this.report());
    const outcome = await (prepared instanceof ComposeError ? Promise.reject(prepared) : this.up(prepared, isResumed))
      .catch((error: unknown) => this.outcomeOf(error))
      .finally(cancel);
    if (outcome.result !== 'Waiting') await postCommitStatus(this.run, { ...this.state, ...outcome }, this.log);
    await this.save(outcome);
  }

  private outcomeOf(error: unknown): Partial<GitDeployment> {
    const cause = error instanceof ReportedError ? this.cause : error;
    const message = oneLine(this.log.mask(failureText(cause)).split('\n', 1)[0] ?? '', 400);
    if (cause instanceof Held) {
      const command = `skein git sync ${this.run.source.name} --accept`;
      this.log.write(`Nothing was changed, because of a new warning. If it is intended, run ${command}\n`);
      return { result: 'Held', message };
    }
    if (cause === error) this.log.write(`error: ${error instanceof PullError ? message : failureText(error)}\n`);
    if (!mayPass(cause) || this.run.clock.nowMs() - this.state.sinceMs >= WAIT_MS) return { result: 'Failed', message };
    this.log.write(`The runner keeps trying for ${WAIT_MS / 60_000} minutes.\n`);
    return { result: 'Waiting', message };
  }

  private async up(
    { project: read, warnings, files, builds, digest }: Prepared,
    resumes: boolean,
  ): Promise<Partial<GitDeployment>> {
    const project = { ...read, commit: { id: this.state.commit, inputs: digest } };
    const { storageClass, previews } = this.run.settings;
    const { namespace } = this.target;
    const source: Source = {
      project,
      translate: (options, warn = () => undefined) =>
        translate(project, files, { namespace, storageClass, ...options }, warn),
      build: (wanted) => this.build(builds.filter(({ service }) => wanted.some((one) => one.service === service))),
    };
    const session = this.session();
    const observed = await observe(session.client);
    const draft = source.translate(observed);
    const { name } = this.run.source;
    const advice = (workload: KubeObject) =>
      previews ? 'override that in compose.preview.yaml' : adviceFor(name, workload, observed.exposure?.access);
    checkHostPaths(draft, files.top);
    await checkPodSecurity(session.client, draft, advice).catch((error: unknown) => {
      // A variable that is not set may be the cause.
      for (const line of warnings.lines()) this.log.write(`${line}\n`);
      throw error;
    });
    const closing = (await closingPorts(session.client, draft, observed)).map((text) => ({
      kind: 'difference' as const,
      text: `${text}; skein git add ${name} keeps it open`,
    }));
    for (const line of linesOf(closing)) this.log.write(`${line}\n`);
    // A preview has no data of its own to lose.
    const approve = (risks: readonly Warning[]) =>
      this.approve(previews ? risks.filter(({ kind }) => kind !== 'data') : [...risks, ...closing]);
    const request = { services: [], deps: true, recreate: 'changed', undo: 'if-safe', removeOrphans: true } as const;
    const urls = await up({ ...session, approve }, source, {
      ...request,
      warnings,
      subject: this.state.subject,
      resumesMs: resumes ? this.state.sinceMs : undefined,
    });
    return {
      result: 'Deployed',
      urls: urls.slice(0, 5).map(this.log.mask),
      pulls: draft.services.some(({ images }) => images.some(({ pull }) => pull === 'always')),
      left: servicesLeftBy(digest, await workloadsOf(this.run, this.target)),
    };
  }

  private session(): Session {
    const { source, clock, confirm, settings } = this.run;
    const { name, namespace } = this.target;
    const { write } = this.log;
    return {
      client: new ProjectClient(source.client, clock, name, namespace, confirm),
      clock,
      random: systemRandom,
      timeoutMs: settings.timeoutMs,
      report: {
        progress: write,
        warning: write,
        failure: (error) => {
          this.cause ??= error;
          write(`error: ${failureText(error)}\n`);
        },
      },
    };
  }

  private async approve(warnings: readonly Warning[]): Promise<void> {
    const { settings, status } = this.run;
    const found = byHash(this.target.namespace, (this.risks = [...this.risks, ...warnings]), this.log.mask);
    if (found.size > MAX_WARNINGS)
      throw new DeployError(`the project has more than ${MAX_WARNINGS} warnings about data or exposure`);
    // A request that has been answered accepts nothing in later commits.
    const requested = settings.sync.number === status.current.sync ? [] : (settings.sync.accepted ?? []);
    const accepted = new Set([...(this.state.accepted ?? []), ...requested]);
    const pending = [...found.keys()].filter((hash) => !accepted.has(hash));
    if (pending[0] === undefined) return this.save({ accepted: [...found.keys()] });
    this.state = { ...this.state, pending };
    throw new Held(found.get(pending[0]) ?? '');
  }

  /** A second build of the same files would be another image, which restarts services and repeats Jobs. */
  private async build(plans: Inputs['builds']): Promise<Map<string, string>> {
    const images = new Map<string, string>();
    const byDigest = new Map<string, string>();
    for (const written of plans) {
      const plan = withBases(written, images);
      const { service, digest } = plan;
      const { built = [] } = this.state;
      let image = built.find((one) => one.service === service && one.digest === digest)?.image;
      if (image === undefined || !(await isInRegistry(this.run, image))) {
        image = await buildImage(this.run, this.target.namespace, plan, this.log.write, byDigest.get(digest));
        const others = built.filter(
          (one) => one.service !== service && plans.some((other) => other.service === one.service),
        );
        await this.save({ built: [...others, { service, digest, image }] });
      }
      images.set(service, image);
      byDigest.set(digest, image);
    }
    return images;
  }

  private async save(changes: Partial<GitDeployment>): Promise<void> {
    this.state = { ...this.state, ...changes };
    await this.report();
    await this.run.status.set(this.target.namespace, this.state);
  }

  /** The report only informs, so a deployment goes on without it. */
  private report(): Promise<void> {
    const { source, settings, confirm, stdout } = this.run;
    const { name: project, namespace } = this.target;
    const write = async () => {
      const data = dataOf({
        source: source.name,
        url: settings.url,
        project,
        deployment: this.state,
        log: this.log.tail,
      });
      if (data.json === this.reported) return;
      await confirm();
      await source.apply(CONFIGMAPS, { metadata: { namespace, name: REPORT }, data });
      this.reported = data.json;
    };
    const warn = (error: unknown) => void stdout.write(`${namespace}: cannot store the log: ${failureText(error)}\n`);
    return (this.reporting = this.reporting.then(write).catch(warn));
  }
}

function prepare(run: Run, revision: Revision, files: TreeFiles, target: Target): Prepared | ComposeError {
  if (revision.refusal !== undefined) return new ComposeError(revision.refusal);
  try {
    const { project, warnings } = readAt(run, revision, files, target);
    if (project.name === target.name) return { project, warnings, files, ...inputsOf(run, revision, files, project) };
    return new ComposeError(
      `the project ${target.name} is now named ${project.name}, and would start without its data; change the name back, or admit it with skein git add ${run.source.name}`,
    );
  } catch (error) {
    // Whatever a project's files cause must not stop the other projects.
    return error instanceof ComposeError ? error : new ComposeError(failureText(error));
  }
}

export async function deploy(run: Run, revision: Revision, target: Target): Promise<void> {
  const { settings, status, clock } = run;
  const { namespace, slug } = target;
  const { id: commit, branch, subject } = revision;
  const before = status.of(namespace);
  const files = filesOf(run, revision);
  const prepared = prepare(run, revision, files, target);
  const mask = maskOf(run.keys, files.secrets, settings.previews && `.${settings.previews.domain}`);
  const digest = prepared instanceof ComposeError ? shortHash(mask(prepared.message)) : prepared.digest;
  const head = settings.previews && commit;
  const { pin } = target;
  const isSame = before?.digest === digest && before.pin === pin;
  if (isSame && !runsAgain(before, settings) && !(await pullsAgain(run, target, before))) {
    const last = settings.previews ? before.head : status.current.commit;
    // The new commit changes nothing, so it has the same result.
    if (!pin && commit !== last && commit !== before.commit)
      await postCommitStatus(run, { ...before, commit }, run.stdout);
    return before.head === head ? undefined : status.set(namespace, { ...before, head });
  }
  if (before?.commit !== commit) await abandon(run, before);
  const isRepeated = isSame && before.sync === settings.sync.number;
  const log = new DeploymentLog(clock.nowMs(), mask, (line) => run.stdout.write(`${namespace}: ${line}`));
  const { accepted, built, urls, left } = before ?? {};
  // A namespace that refuses this fails the deployment too, which says why.
  const versions = await readHistory(new ProjectClient(run.source.client, clock, target.name, namespace)).catch(
    () => [],
  );
  const state: GitDeployment = {
    namespace,
    branch,
    commit,
    subject,
    digest,
    slug,
    head,
    pin,
    accepted,
    built,
    urls,
    left,
    result: 'Deploying',
    sync: settings.sync.number,
    sinceMs: isRepeated ? before.sinceMs : clock.nowMs(),
    history: unversionedAfter(before, commit, versions),
  };
  await new Attempt(run, target, log, state).perform(prepared, before?.commit === commit && isPending(before));
}
