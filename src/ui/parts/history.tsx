/** An object through time: who changed what, and the whole of it at any moment that the slider is taken to. */
import type { JSX } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { KubeObject } from '../../api/object.js';
import { useApp } from '../app.js';
import { Diff } from './diff.js';
import { Failure } from './failure.js';
import { useDocuments } from './lazy.js';
import { Age } from './small.js';
import { placeIn } from '../model/kinds.js';
import { useAllowed } from './use-allowed.js';
import { usePolled } from './use-polled.js';

interface Field {
  readonly path: string;
  readonly old?: unknown;
  readonly new?: unknown;
}

interface Change {
  readonly revision: number;
  readonly time: string;
  readonly kind: 'created' | 'changed' | 'deleted';
  readonly by: string;
  readonly fields: readonly Field[];
}

interface Past {
  readonly reachesBackTo: { readonly revision: number; readonly time: string };
  readonly changes: readonly Change[];
}

const historyOf = (path: string, query = '') => `/skein/v1/history${path}${query}`;

export function ObjectPast({ path }: { readonly path: string }): JSX.Element {
  const { value: past, failure } = usePolled<Past>(historyOf(path));
  /** The selected revision; undefined follows the newest one. */
  const [chosen, setChosen] = useState<number | undefined>(undefined);
  if (failure !== undefined) return <Failure failure={failure} />;
  if (!past) return <div class="empty">Loading …</div>;
  const { changes } = past;
  const last = changes.length - 1;
  const at =
    chosen === undefined
      ? last
      : Math.max(
          0,
          changes.findIndex(({ revision }) => revision === chosen),
        );
  const change = changes[at];
  if (!change) return <div class="empty">This peer has seen no change of it.</div>;
  const choose = (index: number) => setChosen(index === last ? undefined : changes[index]?.revision);
  return (
    <section class="past">
      <div class="bar slide">
        <input
          type="range"
          aria-label="Moment"
          aria-valuetext={`${change.kind} by ${change.by || 'nobody known'}, ${new Date(change.time).toLocaleString()}`}
          min={0}
          max={last}
          value={at}
          disabled={last === 0}
          onInput={({ currentTarget }) => choose(Number(currentTarget.value))}
        />
        <span>{at === last ? 'now' : `change ${at + 1} of ${changes.length}`}</span>
      </div>
      <div class="split">
        <ol class="changes" reversed>
          {changes.toReversed().map((one, i) => (
            <li key={one.revision}>
              <button type="button" aria-pressed={one === change} onClick={() => choose(last - i)}>
                <Age at={one.time} /> <strong>{one.by || '–'}</strong>
                <span class="dim">{one.kind === 'changed' ? summary(one.fields) : one.kind}</span>
              </button>
            </li>
          ))}
          <li class="dim">
            Nothing older than <time>{new Date(past.reachesBackTo.time).toLocaleString()}</time> is remembered.
          </li>
        </ol>
        <Moment path={path} change={change} before={changes[at - 1]} />
      </div>
    </section>
  );
}

function summary(fields: readonly Field[]): string {
  const [first, ...more] = fields.map(({ path }) => path);
  return first === undefined ? 'bookkeeping' : `${first}${more.length > 0 ? ` and ${more.length} more` : ''}`;
}

/** The object as it was then, with what that change did to it. */
function Moment({
  path,
  change,
  before,
}: {
  readonly path: string;
  readonly change: Change;
  readonly before: Change | undefined;
}): JSX.Element {
  const { api, router, draft, opened } = useApp();
  const { namespace, ...kind } = placeIn(path);
  const mayRestore = useAllowed('update', kind, namespace);
  const documents = useDocuments();
  const [states, setStates] = useState<readonly [KubeObject | undefined, KubeObject | undefined] | undefined>(
    undefined,
  );
  const [failure, setFailure] = useState<unknown>(undefined);
  useEffect(() => {
    let gone = false;
    const at = async (one: Change | undefined) =>
      !one || one.kind === 'deleted' ? undefined : api.json<KubeObject>(historyOf(path, `?at=${one.revision}`));
    // The object's state may be known even before the first recorded change.
    Promise.all([at(before), at(change)]).then(
      (found) => {
        if (gone) return;
        setFailure(undefined);
        setStates(found);
      },
      (error: unknown) => {
        if (!gone) setFailure(error);
      },
    );
    return () => {
      gone = true;
    };
  }, [path, change.revision]);
  const texts = useMemo(
    () => documents && states?.map((object) => (object ? documents.yamlOf(object) : '')),
    [documents, states],
  );
  if (failure !== undefined) return <Failure failure={failure} />;
  if (!texts) return <div class="empty">Loading …</div>;
  const [old = '', now = ''] = texts;
  return (
    <div>
      <Diff before={old === '' ? now : old} after={now} whole />
      {now === '' || !mayRestore ? undefined : (
        <p>
          <button
            type="button"
            onClick={() => {
              opened.value = '';
              draft.value = documents && states?.[1] ? documents.draftOf(states[1]) : '';
              router.go('#/apply');
            }}
          >
            Edit or restore this state
          </button>
        </p>
      )}
    </div>
  );
}
