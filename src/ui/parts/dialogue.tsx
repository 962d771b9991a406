import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { useApp } from '../app.js';

export function Asked(): JSX.Element | null {
  const question = useApp().dialogue.question.value;
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    if (question) dialog.current?.showModal();
  }, [question]);
  if (!question) return null;
  const { title, text, plan, yes, answer } = question;
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={() => answer(false)}>
      <h2 id="question">{title}</h2>
      {text.map((line) => (
        <p key={line}>{line}</p>
      ))}
      {plan ? <pre class="output">{plan}</pre> : undefined}
      <div class="buttons">
        <button type="button" onClick={() => answer(false)}>
          Cancel
        </button>
        <button type="button" class="primary" onClick={() => answer(true)}>
          {yes}
        </button>
      </div>
    </dialog>
  );
}

export function Notices(): JSX.Element {
  const { dialogue, api } = useApp();
  return (
    <div class="notices" role="status">
      {dialogue.notices.value.map(({ id, text, failed }) => (
        <p key={id} class={failed ? 'bad' : ''}>
          {text}
          <button type="button" class="plain" aria-label="Dismiss" onClick={() => dialogue.dismiss(id)}>
            ✕
          </button>
        </p>
      ))}
      {api.warnings.value.map((text) => (
        <p key={text} class="busy">
          {text}
          <button type="button" class="plain" aria-label="Dismiss" onClick={() => (api.warnings.value = [])}>
            ✕
          </button>
        </p>
      ))}
    </div>
  );
}
