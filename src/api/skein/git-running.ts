/** What runs of a project from Git. A user may have changed it since, so its workloads are asked. Pure. */
import { isRecord } from '../../base/is-record.js';
import type { KubeObject } from '../object.js';
import { ORIGIN_ANNOTATION, SERVICE_LABEL, STOPPED } from './compose-labels.js';
import { REPOSITORIES, shortCommit, type GitDeployment } from './git-sources.js';

export interface Departure {
  readonly state: 'Down' | 'Stopped' | 'RolledBack' | 'Changed';
  /** The commit that runs, if it is known. */
  readonly commit?: string | undefined;
  readonly text: string;
}

function originOf({ metadata }: KubeObject): { isFromGit: boolean; id?: unknown; inputs?: unknown } {
  try {
    const origin: unknown = JSON.parse(metadata.annotations?.[ORIGIN_ANNOTATION] ?? '{}');
    const { directory, commit } = isRecord(origin) ? origin : {};
    const isFromGit = typeof directory === 'string' && directory.startsWith(`${REPOSITORIES}/`);
    return { ...(isRecord(commit) && commit), isFromGit };
  } catch {
    return { isFromGit: false };
  }
}

const servicesOf = (workloads: readonly KubeObject[]) =>
  [...new Set(workloads.map(({ metadata }) => metadata.labels?.[SERVICE_LABEL] ?? ''))].sort();

/** A rollback leaves Jobs alone. */
const isLasting = ({ kind }: KubeObject) => kind !== 'Job';

/** The services that a deployment of these inputs has not touched, such as those of other profiles. */
export const servicesLeftBy = (digest: string | undefined, workloads: readonly KubeObject[]): string[] =>
  servicesOf(workloads.filter((one) => isLasting(one) && originOf(one).inputs !== digest));

/** Undefined if the deployment's commit runs, or if that cannot be told. `workloads` are those of its project. */
export function departureOf(deployment: GitDeployment, workloads: readonly KubeObject[]): Departure | undefined {
  const { result, digest, left = [], history } = deployment;
  if (result === 'Deploying' || result === 'Removing') return undefined;
  if (workloads.length === 0) return result === 'Deployed' ? { state: 'Down', text: 'nothing runs' } : undefined;
  const own = workloads.filter((one) => isLasting(one) && !left.includes(servicesOf([one])[0] ?? ''));
  const others = own.filter((one) => originOf(one).inputs !== digest);
  const manual = servicesOf(others.filter((one) => !originOf(one).isFromGit));
  const earlier = others.map((one) => originOf(one).id).find((id) => typeof id === 'string');
  const stopped = servicesOf(own.filter(({ metadata }) => metadata.annotations?.[STOPPED] !== undefined));
  if (stopped.length > 0) {
    const commit = manual.length > 0 ? undefined : (earlier ?? deployment.commit);
    return { state: 'Stopped', commit, text: `skein stop has stopped ${stopped.join(', ')}` };
  }
  if (manual.length > 0) return { state: 'Changed', text: `skein up has deployed ${manual.join(', ')}` };
  // Without a history or a noted commit, nothing shows that another one runs.
  if (others.length === 0 || (!earlier && (!history || result !== 'Deployed'))) return undefined;
  const isSame = earlier === deployment.commit;
  const text = earlier
    ? `${shortCommit(earlier)} runs${isSame ? ' with earlier variables' : ''}`
    : 'an earlier commit runs';
  return { state: 'RolledBack', commit: earlier, text };
}
