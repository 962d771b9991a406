/** What is wrong now, why, and what to do about it. */
import type { JSX } from 'preact';
import { useApp, useObjects } from '../app.js';
import { NODES, PODS } from '../kinds.js';
import type { Problem } from '../../api/problems/problem.js';
import { LastLogLines } from '../parts/last-log-lines.js';
import { Age } from '../parts/small.js';
import { placeOf } from '../places.js';
import { hrefTo } from '../router.js';
import { useTroubles } from '../troubles.js';
import { Mark } from '../parts/mark.js';

export function Now(): JSX.Element {
  const { found, complete } = useTroubles();
  return (
    <>
      <header class="page">
        <h1>{found.length === 0 ? 'Overview' : 'What is wrong'}</h1>
        <span class="count" role="status">
          {found.length === 0 ? '' : found.length}
        </span>
      </header>
      {found.length > 0 ? (
        <ul class="troubles">
          {found.map((trouble) => (
            <TroubleCard
              key={`${trouble.about.kind}/${trouble.about.namespace}/${trouble.about.name}/${trouble.summary}`}
              trouble={trouble}
            />
          ))}
        </ul>
      ) : (
        <AllIsWell complete={complete} />
      )}
    </>
  );
}

function AllIsWell({ complete }: { readonly complete: boolean }): JSX.Element {
  const { link } = useApp();
  const pods = useObjects(PODS).all.value.length;
  const nodes = useObjects(NODES).all.value.length;
  if (!complete) return <div class="empty quiet">Looking …</div>;
  const counted = (count: number, word: string) => `${count} ${word}${count === 1 ? '' : 's'}`;
  return (
    <div class="empty well">
      <Mark />
      <p>Everything runs.</p>
      <p class="quiet">
        {counted(pods, 'pod')} on {counted(nodes, 'node')}, {counted(link.peers.value.length, 'peer')}
      </p>
    </div>
  );
}

export function TroubleCard({
  trouble,
  bare = false,
}: {
  readonly trouble: Problem;
  readonly bare?: boolean;
}): JSX.Element {
  const { about, summary: what, cause: why, remedy: wayOut, message: said, sinceMs, pods = [], log: spoke } = trouble;
  const tone = trouble.severity === 'critical' ? 'bad' : 'busy';
  const href = placeOf(about);
  const [first] = pods;
  const speaker = about.kind === 'Pod' ? about.name : first;
  const words = about.kind.replaceAll(/(?<=[a-z])(?=[A-Z])/g, ' ').toLowerCase();
  return (
    <li class={`trouble ${tone}`}>
      <h2>
        {bare ? undefined : href ? <a href={href}>{about.name}</a> : about.name} {bare ? capital(what) : what}
      </h2>
      <p class="where quiet">
        {[words, about.namespace, pods.length > 1 ? `${pods.length} pods` : ''].filter(Boolean).join(' · ')}
        {sinceMs ? (
          <>
            {' · for '}
            <Age at={new Date(sinceMs).toISOString()} />
          </>
        ) : undefined}
      </p>
      <p>{why}</p>
      <p class="way">
        <WithCode text={wayOut} />
      </p>
      {said ? <pre class="said">{said}</pre> : undefined}
      {spoke && speaker ? (
        <LastLogLines
          of={{ namespace: about.namespace, pod: speaker, container: spoke.container }}
          before={spoke.previous}
        />
      ) : undefined}
      {first !== undefined && !bare ? (
        <p class="links">
          {spoke || what.startsWith('runs') ? (
            <a href={`${hrefTo('pods', about.namespace, first)}?tab=log`}>Log</a>
          ) : undefined}
          <a href={`${hrefTo('pods', about.namespace, first)}?tab=events`}>Events</a>
        </p>
      ) : undefined}
    </li>
  );
}

const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

/** Text between backticks is a command. */
const WithCode = ({ text }: { readonly text: string }): JSX.Element => (
  <>{text.split('`').map((part, i) => (i % 2 === 1 ? <code key={part}>{part}</code> : part))}</>
);
