/** The versions that `skein up` has recorded, and the points of the project's data, on one line of time. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { shortCommit } from '../../../api/skein/git-sources.js';
import type { PointSummary, ProjectHistory, VersionSummary } from '../../../api/skein/project-commands.js';
import { CAUSE_TEXTS, pointText } from '../../../api/storage/points.js';
import type { Application } from '../../../api/summaries/applications.js';
import { useApp } from '../../app.js';
import { DEPLOYMENTS } from '../../kinds.js';
import { readHistory } from '../../net/project-commands.js';
import { Failure } from '../../parts/failure.js';
import { Ago, Dim, Facts, LocalTime, State } from '../../parts/small.js';
import { useAllowed } from '../../parts/use-allowed.js';
import type { Polled } from '../../parts/use-polled.js';
import { isBusy, type Commands } from './commands.js';
import { withLocalTimes } from '../../model/time.js';
import { userText } from '../../model/token.js';

interface Props {
  readonly of: Application;
  readonly commands: Commands;
}

const shortened = (image: string) => image.replace(/(@sha256:\w{12})\w{52}$/, '$1');

const When = ({ at }: { readonly at: string }): JSX.Element => (
  <>
    <h2>
      <LocalTime at={at} />
    </h2>
    <Dim>
      <Ago at={at} />
    </Dim>
  </>
);

/** For a version whose changes were not recorded, or a user who may not see them. */
function changesOf({ services, of }: VersionSummary, before: VersionSummary | undefined): string | undefined {
  if (of !== undefined) return `Returns to version ${of}.`;
  if (!before) return undefined;
  const imagesIn = (all: VersionSummary['services'], name: string) =>
    all.find((one) => one.name === name)?.images.join();
  const changes = [...new Set([...before.services, ...services].map(({ name }) => name))].flatMap((name) => {
    const [was, is] = [imagesIn(before.services, name), imagesIn(services, name)];
    return was === is
      ? []
      : `${name} ${was === undefined ? 'is new' : is === undefined ? 'is removed' : 'has another image'}`;
  });
  return changes.length > 0 ? `${changes.join(', ')}.` : `It has the images of version ${before.number}.`;
}

interface VersionProps extends Props {
  readonly version: VersionSummary;
  /** The last one before it that worked. */
  readonly before: VersionSummary | undefined;
  readonly mayChange: boolean;
}

function Version({ version, before, mayChange, of, commands }: VersionProps): JSX.Element {
  const { number, time, outcome, author, commit, subject, failure, changes, isDeployed, hasData, services } = version;
  return (
    <li class="card report">
      <div class="bar">
        <When at={time} />
        <span>
          Version {number}
          {author ? ` by ${userText(author)}` : ''}
        </span>
        {commit ? (
          <span>
            <code title={commit}>{shortCommit(commit)}</code> {subject}
          </span>
        ) : undefined}
        {outcome !== 'Deployed' ? (
          <State tone="bad">{outcome === 'Undone' ? 'failed, taken back' : 'failed'}</State>
        ) : undefined}
        {outcome === 'Deployed' && isDeployed ? <State tone="good">deployed</State> : undefined}
        <span class="buttons end">
          {mayChange && outcome === 'Deployed' && !isDeployed ? (
            <button
              type="button"
              disabled={isBusy(commands.run)}
              onClick={() => void commands.begin('rollback', of.name, number)}
            >
              Roll back to this
            </button>
          ) : undefined}
          {mayChange && hasData ? (
            <button
              type="button"
              disabled={isBusy(commands.run)}
              onClick={() => void commands.begin('rollbackData', of.name, number)}
            >
              Roll back with data{' '}
            </button>
          ) : undefined}
        </span>
      </div>
      {changes === undefined || version.of !== undefined ? (
        <p class="quiet">{changesOf(version, before)}</p>
      ) : undefined}
      {changes === undefined ? undefined : <pre class="output">{changes}</pre>}
      <Facts of={services.map((one) => [one.name, one.images.map(shortened).join(', ')])} />
      {failure ? <pre class="output notice bad">{withLocalTimes(failure)}</pre> : undefined}
    </li>
  );
}

function Point({
  point: { atMs, cause, volumes },
  of,
  commands,
  mayChange,
}: Props & { readonly point: PointSummary; readonly mayChange: boolean }): JSX.Element {
  return (
    <li class="card report">
      <div class="bar">
        <When at={pointText(atMs)} />
        <span>
          Point of {volumes.join(', ')}, {CAUSE_TEXTS[cause]}
        </span>
        {mayChange ? (
          <button
            type="button"
            class="end"
            disabled={isBusy(commands.run)}
            onClick={() => void commands.begin('rewind', of.name, atMs)}
          >
            Rewind the data
          </button>
        ) : undefined}
      </div>
    </li>
  );
}

/** Points come and expire without an operation. */
const EVERY_MS = 15_000;

/** It is read again at once when `revision` changes. */
export function ProjectVersions({ revision, ...rest }: Props & { readonly revision: string }): JSX.Element {
  const props = { ...rest, mayChange: useAllowed('patch', DEPLOYMENTS, rest.of.namespace) === true };
  const { namespace, name } = props.of;
  const { api, clock } = useApp();
  const [{ value: history, failure }, setAnswer] = useState<Polled<ProjectHistory | undefined>>({});
  useEffect(() => {
    let isOutdated = false;
    const read = () =>
      void readHistory(api, namespace, name).then(
        (value) => isOutdated || setAnswer({ value }),
        (error: Error) => isOutdated || setAnswer({ failure: error }),
      );
    read();
    const cancel = clock.interval(EVERY_MS, () => document.visibilityState === 'visible' && read());
    return () => {
      isOutdated = true;
      cancel();
    };
  }, [namespace, name, revision]);
  if (failure) return <Failure failure={failure} />;
  const { versions = [], points = [], notes = [] } = history ?? {};
  // The time of a version is rounded down, and its point comes before it.
  const entries = [
    ...versions.map(
      (one, at) =>
        [
          Date.parse(one.time) + 999,
          <Version
            key={at}
            version={one}
            before={versions.slice(at + 1).find(({ outcome }) => outcome === 'Deployed')}
            {...props}
          />,
        ] as const,
    ),
    ...points.map((one) => [one.atMs, <Point key={one.atMs} point={one} {...props} />] as const),
  ].sort(([a], [b]) => b - a);
  if (entries.length === 0) return <div class="empty">{history ? 'No version is recorded yet.' : 'Loading …'}</div>;
  return (
    <>
      <ol aria-label="Versions">{entries.map(([, entry]) => entry)}</ol>
      {notes.map((note) => (
        <p key={note} class="notice">
          {note}
        </p>
      ))}
      <p class="quiet">
        The last ten deployments are kept, and the points of the last day. Each action shows what it changes before it
        begins.
      </p>
    </>
  );
}
