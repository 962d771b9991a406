/** A name does not tell whether its value is a secret, so every value is hidden at first. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Variable } from '../../model/variables.js';
import { Dim } from '../../parts/small.js';

export function VariableRow({
  name,
  value,
  children,
}: Variable & { readonly children?: ComponentChildren }): JSX.Element {
  const [isShown, setShown] = useState(false);
  const verb = isShown ? 'Hide' : 'Show';
  return (
    <li>
      <code>{name}</code>
      {isShown && value ? <pre>{value}</pre> : <Dim>{isShown ? 'empty' : '••••••••'}</Dim>}
      <button type="button" aria-label={`${verb} ${name}`} onClick={() => setShown(!isShown)}>
        {verb}
      </button>
      {children}
    </li>
  );
}
