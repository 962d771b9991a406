/** What merges after splits overrode, with both values, and a way to have the other one after all. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { type ListedConflict, type ListedValue } from '../../api/skein/conflicts.js';
import type { KubeObject, Stored } from '../../api/object.js';
import { useApp } from '../app.js';
import { fieldPatch, fieldValue } from '../model/field-patch.js';
import { pathOf } from '../model/kinds.js';
import { Failure } from '../parts/failure.js';
import { useDocuments } from '../parts/lazy.js';
import { Age, Dim } from '../parts/small.js';
import { NONE, objectHref } from '../places.js';
import { sameJson } from '../../base/same-json.js';
import { patchSeen } from '../net/seen.js';
import { useAllowed } from '../parts/use-allowed.js';
import { isRecord } from '../../base/is-record.js';

const EVERY_MS = 5_000;

export function Conflicts(): JSX.Element {
  const { api, clock, namespace } = useApp();
  const [items, setItems] = useState<readonly ListedConflict[] | undefined>(undefined);
  const [failure, setFailure] = useState<unknown>(undefined);
  const query = namespace.value === '' ? '' : `?namespace=${encodeURIComponent(namespace.value)}`;
  useEffect(() => {
    let gone = false;
    const look = async () => {
      try {
        const answer = await api.json<{ items: readonly ListedConflict[] }>(`/skein/v1/conflicts${query}`);
        if (!gone) setItems((now) => (JSON.stringify(now) === JSON.stringify(answer.items) ? now : answer.items));
        setFailure(undefined);
      } catch (error) {
        if (!gone) setFailure(error);
      }
    };
    void look();
    const cancel = clock.interval(EVERY_MS, () => void look());
    return () => {
      gone = true;
      cancel();
    };
  }, [query]);
  const ofPeople = items?.filter(isOfPeople) ?? [];
  const others = items?.filter((item) => !isOfPeople(item)) ?? [];
  return (
    <>
      <header class="page">
        <h1>Conflicts</h1>
        <span class="count">{ofPeople.length > 0 ? ofPeople.length : ''}</span>
      </header>
      {failure === undefined ? undefined : <Failure failure={failure} />}
      {!items && failure === undefined ? <div class="empty">Loading …</div> : undefined}
      {items?.length === 0 && failure === undefined ? (
        <div class="empty">
          <p>No merge has overridden anything.</p>
          <p class="quiet">
            When both sides of a network partition change one field, the later value stays and the other one is kept
            here.
          </p>
        </div>
      ) : undefined}
      <List items={ofPeople} />
      {others.length > 0 ? (
        <details open={ofPeople.length === 0}>
          <summary class="section">{others.length} of controllers, which have put them right by themselves</summary>
          <List items={others} />
        </details>
      ) : undefined}
    </>
  );
}

/** Somebody chose one of the values; what controllers write follows from the rest. */
const isOfPeople = ({ kept, dropped }: ListedConflict): boolean =>
  [kept, ...dropped].some(({ by }) => by !== undefined);

const List = ({ items }: { readonly items: readonly ListedConflict[] }): JSX.Element => (
  <ul class="conflicts">
    {items.map((item) => (
      <Shown key={`${item.resource}/${item.namespace}/${item.name}/${item.field}/${item.merged}`} conflict={item} />
    ))}
  </ul>
);

function Shown({ conflict }: { readonly conflict: ListedConflict }): JSX.Element {
  const app = useApp();
  const documents = useDocuments();
  const { group, resource, kind, namespace, name, field, kept, dropped, merged } = conflict;
  const whole = field === '';
  const mayChange = useAllowed('patch', { group, resource }, namespace);
  const use = async (value: unknown) => {
    const { api, dialogue, discovery } = app;
    const path = pathOf(await discovery.find({ group, resource }), namespace, name);
    const seen = await api.json<Stored>(path);
    const now = fieldValue(seen, field);
    if (sameJson(now, value)) return dialogue.tell(`${name} has that value already`);
    const text = [`${field} has changed since the merge. This value would be lost:`];
    if (
      !sameJson(now, kept.value) &&
      !(await dialogue.ask(`Replace a later change of ${name}?`, text, 'Replace it', valueText(now)))
    )
      return;
    await dialogue.act(`${name} has the other value again`, () =>
      patchSeen(api, path, seen, (live) => {
        const body = sameJson(fieldValue(live, field), now) && fieldPatch(live, field, value);
        if (!body) throw new Error(`${field} of ${name} has changed or is gone, so nothing was done`);
        return { type: 'application/json-patch+json', body };
      }),
    );
  };
  const shown = (one: ListedValue): ListedValue =>
    whole && documents && isRecord(one.value) && isRecord(one.value['metadata'])
      ? { ...one, value: documents.draftOf({ ...one.value, metadata: one.value['metadata'] }) }
      : one;
  const bringBack = (value: unknown) => {
    app.opened.value = '';
    app.draft.value = documents?.draftOf(value as KubeObject) ?? '';
    app.router.go('#/apply');
  };
  return (
    <li class="card">
      <h2>
        <a href={objectHref(group, NONE, resource, namespace, name)}>{name}</a>{' '}
        <Dim>
          {kind} {namespace === '' ? '' : `in ${namespace}`} · merged <Age at={merged} /> ago
        </Dim>
      </h2>
      <p>{whole ? 'The object as a whole' : <code>{field}</code>}</p>
      <div class="values">
        <OneValue title="Kept" value={shown(kept)} />
        {dropped.map((value, i) => (
          <OneValue key={i} title="Dropped" value={shown(value)}>
            {!mayChange ? undefined : whole ? (
              value.value === undefined ? undefined : (
                <button type="button" disabled={!documents} onClick={() => bringBack(value.value)}>
                  Restore …
                </button>
              )
            ) : (
              <button
                type="button"
                onClick={() => void use(value.value).catch((error: Error) => app.dialogue.tell(error.message, true))}
              >
                Use this instead
              </button>
            )}
          </OneValue>
        ))}
      </div>
    </li>
  );
}

const valueText = (value: unknown): string =>
  value === undefined
    ? 'nothing: it was removed'
    : typeof value === 'string'
      ? value
      : JSON.stringify(value, undefined, 2);

function OneValue({
  title,
  value: { value, by, time, part },
  children,
}: {
  readonly title: string;
  readonly value: ListedValue;
  readonly children?: JSX.Element | undefined;
}): JSX.Element {
  return (
    <section>
      <h3>{title}</h3>
      <pre tabIndex={0}>{valueText(value)}</pre>
      <p class="quiet">
        {by ? `by ${by}` : ''} {time ? <time dateTime={time}>{new Date(time).toLocaleString()}</time> : ''}
        {part.length > 0 ? `, in the partition of ${part.join(', ')}` : ', before the partition'}
      </p>
      {children}
    </section>
  );
}
