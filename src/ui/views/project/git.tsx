/** The last deployment of a project that `skein git` deploys. */
import type { JSX } from 'preact';
import { PROJECT_LABEL } from '../../../api/skein/compose-labels.js';
import { departureOf } from '../../../api/skein/git-running.js';
import {
  pinText,
  REPORT,
  reportIn,
  shortCommit,
  type GitReport,
  type GitResult,
} from '../../../api/skein/git-sources.js';
import type { Tone } from '../../../api/summaries/workload-state.js';
import { useObjects } from '../../app.js';
import { CONFIG_MAPS } from '../../kinds.js';
import { Ago, Dim, Facts, State } from '../../parts/small.js';
import { useWorkloads } from '../../workloads.js';

const TONES: Readonly<Record<GitResult, Tone>> = {
  Deploying: 'busy',
  Deployed: 'good',
  Waiting: 'busy',
  Held: 'bad',
  Failed: 'bad',
  Removing: 'idle',
};

/** Undefined for a namespace that is not deployed from Git. */
export const useGitReport = (namespace: string): GitReport | undefined =>
  reportIn(useObjects(CONFIG_MAPS, { namespace, query: `fieldSelector=metadata.name%3D${REPORT}` }).all.value[0]);

/** The last deployment, and what runs in its place if a user has changed the project since. */
export function GitCommit({
  of: { deployment },
  project,
}: {
  readonly of: GitReport;
  readonly project: string;
}): JSX.Element {
  const workloads = useWorkloads(deployment.namespace).objects.filter(
    ({ metadata }) => metadata.labels?.[PROJECT_LABEL] === project,
  );
  const departure = workloads.length > 0 ? departureOf(deployment, workloads) : undefined;
  return (
    <>
      <code title={deployment.commit}>{shortCommit(deployment.commit)}</code> {deployment.subject}{' '}
      {departure && deployment.result === 'Deployed' ? (
        <State tone="idle">{departure.state}</State>
      ) : (
        <State tone={TONES[deployment.result]}>{deployment.result}</State>
      )}{' '}
      {departure ? <Dim>{departure.text}</Dim> : undefined}
    </>
  );
}

const History = ({ deployment }: Pick<GitReport, 'deployment'>) => (
  <section class="card report" aria-label="Commits without a version">
    <h2>Commits without a version</h2>
    <ul class="rows">
      {deployment.history?.map(({ commit, subject, result, sinceMs }, index) => (
        <li key={index}>
          <code title={commit}>{shortCommit(commit)}</code>
          <span>{subject}</span>
          <Dim>
            {result} <Ago at={new Date(sinceMs).toJSON()} />
          </Dim>
        </li>
      ))}
    </ul>
  </section>
);

export const ProjectGit = ({ of: { source, url, deployment, log } }: { readonly of: GitReport }): JSX.Element => (
  <>
    <Facts
      of={[
        ['Source', source],
        ['Repository', url],
        ['Branch', deployment.branch],
        ['Pinned to', deployment.pin && pinText(deployment.pin)],
        ['Began', <Ago at={new Date(log.beganMs).toJSON()} />],
        ['Reason', deployment.message],
      ]}
    />
    <pre class="document output" tabIndex={0} aria-label="Log of the deployment">
      {log.offset > 0 ? '…\n' : ''}
      {log.text}
    </pre>
    {deployment.history?.length ? <History deployment={deployment} /> : undefined}
    {deployment.slug ? undefined : (
      <p class="quiet">
        To return to a commit of the tab Versions, run{' '}
        <code>{`skein git deploy ${source} COMMIT -p ${deployment.namespace}`}</code>.
      </p>
    )}
  </>
);
