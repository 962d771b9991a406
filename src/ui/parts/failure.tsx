/** Why something cannot be shown or was not done, in the server's words. */
import type { JSX } from 'preact';
import { ApiFailure } from '../net/api.js';

export function Failure({ failure }: { readonly failure: unknown }): JSX.Element {
  const text = failure instanceof Error ? failure.message : String(failure);
  const forbidden = failure instanceof ApiFailure && failure.code === 403;
  return (
    <p class="notice bad" role="alert">
      {forbidden ? <strong>You may not see or do this. </strong> : undefined}
      {forbidden ? <small>{text}</small> : text}
    </p>
  );
}
