/** What is wrong, what runs, on which machines, and when it was last backed up. */
import type { JSX } from 'preact';
import { useApp } from '../app.js';
import { Applications, useApplications } from '../parts/applications.js';
import { Backups } from '../parts/backups.js';
import { Failure } from '../parts/failure.js';
import { Problems } from '../parts/problem.js';
import { useProblems } from '../problems.js';
import { NodeTable, useNodeRows } from './nodes.js';
import { counted } from '../../api/problems/text.js';

export const Overview = (): JSX.Element => (
  <>
    <header class="page">
      <h1>Overview</h1>
    </header>
    <Health />
    <Running />
    <Machines />
    <Backups />
  </>
);

function Health(): JSX.Element {
  const namespace = useApp().namespace.value;
  const { value, failure } = useProblems();
  if (failure) return <p class="notice">The list of problems cannot be read: {failure.message}</p>;
  if (!value) return <p class="card quiet">Loading …</p>;
  if (value.items.length === 0) return <p class="notice good">No problems{namespace && ` in ${namespace}`}.</p>;
  return (
    <>
      <Problems items={value.items} />
      {value.omitted > 0 ? <p class="notice">Not shown: {counted(value.omitted, 'more problem')}.</p> : undefined}
    </>
  );
}

function Running(): JSX.Element {
  const { applications, complete, failure } = useApplications();
  const none = (
    <p>
      Nothing runs here yet. Deploy a Compose project with <code>skein up</code>, or <a href="#/apply">a manifest</a>.
    </p>
  );
  return (
    <>
      <h2 class="section">Applications</h2>
      {failure ? <Failure failure={failure} /> : undefined}
      <Applications label="Applications" items={applications} empty={failure ? '' : complete ? none : 'Loading …'} />
    </>
  );
}

/** Shows nothing to a user who may not list nodes. */
function Machines(): JSX.Element | null {
  const { rows } = useNodeRows();
  if (rows.length === 0) return null;
  return (
    <>
      <h2 class="section">Nodes</h2>
      <NodeTable rows={rows} />
    </>
  );
}
