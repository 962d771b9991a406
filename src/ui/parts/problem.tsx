/** Problems with their cause and remedy. */
import type { JSX } from 'preact';
import type { Problem } from '../../api/problems/problem.js';
import { withLocalTimes } from '../model/time.js';
import { placeOf } from '../places.js';
import { hrefTo } from '../router.js';
import { LastLogLines } from './last-log-lines.js';
import { Age, Link } from './small.js';
import { useApp, useObjects } from '../app.js';
import { PROJECTS } from '../kinds.js';
import { useProblemsIn } from '../problems.js';
import { FailoverButton } from './failover.js';

/** `bare` leaves out the subject, for its own page. */
export function Problems({
  items,
  bare = false,
}: {
  readonly items: readonly Problem[];
  readonly bare?: boolean;
}): JSX.Element | null {
  if (items.length === 0) return null;
  return (
    <ul class="troubles" aria-label="Problems">
      {items.map((one) => (
        <Card key={`${one.key}/${one.summary}/${one.pods?.[0] ?? one.cause}`} problem={one} bare={bare} />
      ))}
    </ul>
  );
}

/** The problems of one page's subject. While they cannot be read, the page does not look healthy. */
export function ProblemsIn({
  namespace,
  only,
  bare = false,
}: {
  readonly namespace: string;
  readonly only: (problem: Problem) => boolean;
  readonly bare?: boolean;
}): JSX.Element {
  const { value = [], failure } = useProblemsIn(namespace);
  if (failure) return <p class="notice">The list of problems cannot be read: {failure.message}</p>;
  return <Problems items={value.filter(only)} bare={bare} />;
}

/** A project is rolled back on its own page. */
function ProjectLinks({ namespace }: { readonly namespace: string }): JSX.Element {
  const isElsewhere = useApp().router.place.value.parts[0] !== 'projects';
  const projects = useObjects(PROJECTS, { isNeeded: isElsewhere }).all.value.filter(
    ({ metadata, status }) => isElsewhere && metadata.namespace === namespace && status?.phase !== 'Removed',
  );
  return (
    <>
      {projects.map(({ metadata: { name }, spec }) => (
        <a key={name} href={hrefTo('projects', namespace, name)}>
          Project {spec.name}
        </a>
      ))}
    </>
  );
}

function Card({ problem, bare }: { readonly problem: Problem; readonly bare: boolean }): JSX.Element {
  const { about, severity, summary, cause, remedy, message, sinceMs, pods: [first] = [], podCount = 0, log } = problem;
  const pod = about.kind === 'Pod' ? about.name : first;
  const words = about.kind.replaceAll(/(?<=[a-z])(?=[A-Z])/g, ' ').toLowerCase();
  return (
    <li class={`trouble ${severity === 'critical' ? 'bad' : 'busy'}`}>
      <h2>
        {bare ? undefined : <Link to={placeOf(about)}>{about.name || about.kind}</Link>}{' '}
        {bare ? capital(summary) : summary}
      </h2>
      <p class="where quiet">
        {[severity, words, about.namespace, podCount > 1 ? `${podCount} pods` : ''].filter(Boolean).join(' · ')}
        {sinceMs ? (
          <>
            {' · for '}
            <Age at={new Date(sinceMs).toJSON()} />
          </>
        ) : undefined}
      </p>
      <p>
        <WithCode text={cause} />
      </p>
      <p class="way">
        <WithCode text={remedy} />
      </p>
      {message ? <pre class="said">{withLocalTimes(message)}</pre> : undefined}
      {log && pod ? (
        <LastLogLines of={{ namespace: about.namespace, pod, container: log.container }} before={log.previous} />
      ) : undefined}
      {bare || about.namespace === '' ? undefined : (
        <p class="links">
          {problem.rule === 'VolumeAwaitsFailover' ? <FailoverButton claim={about} explains /> : undefined}
          <ProjectLinks namespace={about.namespace} />
          {first !== undefined && (log || summary.startsWith('runs')) ? (
            <a href={`${hrefTo('pods', about.namespace, first)}?tab=log`}>Log</a>
          ) : undefined}
          {first === undefined ? undefined : (
            <a href={`${hrefTo('pods', about.namespace, first)}?tab=events`}>Events</a>
          )}
        </p>
      )}
    </li>
  );
}

const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

/** Text between backticks is a command. */
const WithCode = ({ text }: { readonly text: string }): JSX.Element => (
  <>{text.split('`').map((part, i) => (i % 2 === 1 ? <code key={part}>{part}</code> : withLocalTimes(part)))}</>
);
