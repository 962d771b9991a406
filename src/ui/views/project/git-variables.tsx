/** The variables that a Git source keeps for a project, and the form that changes them. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { KEYS, runnerNamespace, type GitReport } from '../../../api/skein/git-sources.js';
import { isVariableName, variablesIn, variablesKey } from '../../../api/skein/git-variables.js';
import { compareText } from '../../../base/text-order.js';
import { useApp, useObjects } from '../../app.js';
import { SECRETS } from '../../kinds.js';
import { decoded } from '../../model/variables.js';
import { changeVariable } from '../../net/git-variables.js';
import { Dim } from '../../parts/small.js';
import { useAllowed } from '../../parts/use-allowed.js';
import { VariableRow } from './variable-row.js';
import { Absence, loadOf } from '../../parts/absence.js';

const SHARED = variablesKey();

export function GitVariables({ of }: { readonly of: GitReport }): JSX.Element | null {
  const mayChange = useAllowed('update', SECRETS, runnerNamespace(of.source));
  if (mayChange === undefined) return null;
  if (mayChange) return <Editor of={of} />;
  return <p class="quiet">An administrator changes its variables, here or with skein git env.</p>;
}

function Editor({ of: { source, deployment } }: { readonly of: GitReport }): JSX.Element {
  const { api, dialogue } = useApp();
  const query = `fieldSelector=metadata.name%3D${KEYS}`;
  const found = useObjects(SECRETS, { namespace: runnerNamespace(source), query });
  const [keys] = found.all.value;
  const [name, setName] = useState('');
  const [value, setValue] = useState('');
  // All previews of a source have the same variables.
  const own = deployment.slug ? SHARED : variablesKey(deployment.namespace);
  const rows = [...new Set([own, SHARED])].flatMap((key) =>
    [...variablesIn(decoded(keys?.data?.[key] ?? '') || undefined)]
      .sort(([a], [b]) => compareText(a, b))
      .map(([variable, text]) => ({ key, name: variable, value: text })),
  );
  const shown = (key: string, variable: string) => rows.find((one) => one.key === key && one.name === variable)?.value;

  async function unset(key: string, variable: string): Promise<void> {
    const whom = key === SHARED ? `Every project of ${source} that uses it` : 'The project';
    if (await dialogue.ask(`Unset ${variable}?`, [`${whom} is deployed without it. Its value is not kept.`], 'Unset'))
      await dialogue.act(`${variable} is unset`, () =>
        changeVariable(api, { source, key, name: variable, seen: shown(key, variable), value: undefined }),
      );
  }
  async function submit(event: Event): Promise<void> {
    event.preventDefault();
    if (
      !(await dialogue.act(`${name} is set`, () =>
        changeVariable(api, { source, key: own, name, seen: shown(own, name), value }),
      ))
    )
      return;
    setName('');
    setValue('');
  }
  return (
    <section class="card report" aria-label="Variables of the Git source">
      <h2>Kept by the Git source {source}</h2>
      {rows.length === 0 ? (
        <div class="quiet">
          <Absence of={loadOf(found)}>It keeps none.</Absence>
        </div>
      ) : undefined}
      <ul class="rows">
        {rows.map(({ key, ...one }) => (
          <VariableRow key={`${key} ${one.name}`} {...one}>
            {key === SHARED ? <Dim>shared</Dim> : undefined}
            <button type="button" aria-label={`Unset ${one.name}`} onClick={() => void unset(key, one.name)}>
              Unset
            </button>
          </VariableRow>
        ))}
      </ul>
      <form class="variable" onSubmit={(event) => void submit(event)}>
        <label for="variable-name">Name</label>
        <input
          id="variable-name"
          autocomplete="off"
          value={name}
          onInput={({ currentTarget }) => setName(currentTarget.value.trim())}
        />
        <label for="variable-value">Value</label>
        <textarea
          id="variable-value"
          rows={1}
          autocomplete="off"
          spellcheck={false}
          value={value}
          onInput={({ currentTarget }) => setValue(currentTarget.value)}
        />
        <button type="submit" disabled={!isVariableName(name)}>
          Set
        </button>
      </form>
      <p class="quiet">A change deploys the services that use the variable, unless the source is paused.</p>
    </section>
  );
}
