/** A manifest, what it would change, and then doing it. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { useApp } from '../app.js';
import { Manifests, type Rehearsal } from '../net/manifests.js';
import { Diff } from '../parts/diff.js';
import { Failure } from '../parts/failure.js';
import { useDocuments } from '../parts/lazy.js';

export function Apply(): JSX.Element {
  const app = useApp();
  const { draft, opened, namespace, dialogue, api, discovery } = app;
  const documents = useDocuments();
  const [rehearsal, setRehearsal] = useState<Rehearsal | undefined>(undefined);
  const [failure, setFailure] = useState<unknown>(undefined);
  const [busy, setBusy] = useState(false);
  const manifests = new Manifests({ api, discovery });

  const write = (text: string) => {
    draft.value = text;
    setRehearsal(undefined);
    setFailure(undefined);
  };
  const take = async (files: FileList | null | undefined) => {
    const texts = await Promise.all([...(files ?? [])].map((file) => file.text()));
    if (texts.length > 0) write(texts.join('\n---\n'));
  };
  const rehearse = async (force: boolean) => {
    if (!documents) return;
    setBusy(true);
    setFailure(undefined);
    try {
      const [objects, before] = [documents.objectsOf(draft.value), documents.objectsOf(opened.value)];
      setRehearsal(await manifests.rehearse(objects, namespace.value, force, before));
    } catch (error) {
      setRehearsal(undefined);
      setFailure(error);
    } finally {
      setBusy(false);
    }
  };
  const apply = async ({ steps, isForced }: Rehearsal) => {
    const text = draft.value;
    setBusy(true);
    const done = await dialogue.act(`${steps.length} object${steps.length === 1 ? '' : 's'} applied`, () =>
      manifests.apply(steps, isForced),
    );
    setBusy(false);
    // After a failure too, the preview is no longer true.
    setRehearsal(undefined);
    if (!done) return;
    // The next edit of this text begins here.
    if (opened.value !== '') opened.value = text;
  };

  return (
    <>
      <header class="page">
        <h1>Apply</h1>
        <label class="file">
          Open files …
          <input
            type="file"
            multiple
            accept=".yaml,.yml,.json"
            onChange={({ currentTarget }) => void take(currentTarget.files)}
          />
        </label>
      </header>
      <textarea
        class="manifest"
        aria-label="Manifest"
        spellcheck={false}
        rows={16}
        placeholder={'apiVersion: v1\nkind: …\n\nWrite, paste or drop manifests here.'}
        value={draft.value}
        onInput={({ currentTarget }) => write(currentTarget.value)}
        onDragOver={(event) => event.preventDefault()}
        onDrop={(event) => {
          event.preventDefault();
          void take(event.dataTransfer?.files);
        }}
      />
      <div class="bar">
        <button
          type="button"
          class={rehearsal ? '' : 'primary'}
          disabled={busy || !documents || draft.value.trim() === ''}
          onClick={() => void rehearse(false)}
        >
          Show what changes
        </button>
      </div>
      {failure === undefined ? undefined : <Failure failure={failure} />}
      {rehearsal ? (
        <Changes
          rehearsal={rehearsal}
          busy={busy}
          onApply={() => void apply(rehearsal)}
          onForce={() => void rehearse(true)}
        />
      ) : undefined}
    </>
  );
}

function Changes({
  rehearsal: { steps, conflicts },
  busy,
  onApply,
  onForce,
}: {
  readonly rehearsal: Rehearsal;
  readonly busy: boolean;
  readonly onApply: () => void;
  readonly onForce: () => void;
}): JSX.Element {
  const documents = useDocuments();
  if (!documents) return <div class="empty">Loading …</div>;
  if (conflicts.length > 0)
    return (
      <div class="notice">
        <p>
          <strong>Others have set some of these fields.</strong>
        </p>
        {conflicts.map((text) => (
          <pre key={text}>{text}</pre>
        ))}
        <button type="button" disabled={busy} onClick={onForce}>
          Take them over, and show what changes
        </button>
      </div>
    );
  const shown = steps.map((step) => ({
    step,
    before: step.live ? documents.draftOf(step.live) : '',
    after: documents.draftOf(step.result),
  }));
  const changed = shown.filter(({ before, after }) => before !== after);
  return (
    <section aria-label="Changes">
      {changed.length === 0 ? <p class="notice good">Nothing changes: the cluster is as this says.</p> : undefined}
      {changed.map(({ step: { object, live, namespace }, before, after }) => (
        <article key={`${object.kind}/${namespace}/${object.metadata.name}`} class="card">
          <h2>
            {object.kind} {object.metadata.name} <span class="dim">{live ? 'changes' : 'is created'}</span>
          </h2>
          <Diff before={before} after={after} whole={!live} />
        </article>
      ))}
      {changed.length > 0 ? (
        <button type="button" class="primary" disabled={busy} onClick={onApply}>
          Apply
        </button>
      ) : undefined}
    </section>
  );
}
