/** The last deployment of a project that `skein git` deploys. */
import type { JSX } from 'preact';
import { REPORT, reportIn, shortCommit, type GitReport, type GitResult } from '../../../api/skein/git-sources.js';
import type { Tone } from '../../../api/summaries/workload-state.js';
import { useObjects } from '../../app.js';
import { CONFIG_MAPS } from '../../kinds.js';
import { Ago, Facts, State } from '../../parts/small.js';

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

export const GitCommit = ({ of: { deployment } }: { readonly of: GitReport }): JSX.Element => (
  <>
    <code title={deployment.commit}>{shortCommit(deployment.commit)}</code> {deployment.subject}{' '}
    <State tone={TONES[deployment.result]}>{deployment.result}</State>
  </>
);

export const ProjectGit = ({ of: { source, url, deployment, log } }: { readonly of: GitReport }): JSX.Element => (
  <>
    <Facts
      of={[
        ['Source', source],
        ['Repository', url],
        ['Branch', deployment.branch],
        ['Began', <Ago at={new Date(log.beganMs).toJSON()} />],
        ['Reason', deployment.message],
      ]}
    />
    <pre class="document" tabIndex={0} aria-label="Log of the deployment">
      {log.offset > 0 ? '…\n' : ''}
      {log.text}
    </pre>
  </>
);
