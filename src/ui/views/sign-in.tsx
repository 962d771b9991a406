import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { useApp } from '../app.js';
import { ApiFailure } from '../net/api.js';
import { Failure } from '../parts/failure.js';
import { Mark } from '../parts/mark.js';

export function SignIn(): JSX.Element {
  const { api } = useApp();
  const [token, setToken] = useState('');
  const [failure, setFailure] = useState<unknown>();
  const [busy, setBusy] = useState(false);

  const submit = async (event: Event) => {
    event.preventDefault();
    setBusy(true);
    setFailure(undefined);
    const wanted = token.trim();
    try {
      // Of everybody who is somebody; a wrong token is refused here.
      await api.json('/apis/authentication.k8s.io/v1/selfsubjectreviews', {
        method: 'POST',
        body: { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' },
        token: wanted,
      });
      api.signIn(wanted);
    } catch (error) {
      setFailure(
        error instanceof ApiFailure && error.code === 401
          ? new Error('This token is not valid. It may have expired.')
          : error,
      );
    } finally {
      setBusy(false);
    }
  };

  return (
    <main class="sign-in">
      <form onSubmit={(event) => void submit(event)}>
        <h1>
          <Mark /> skein
        </h1>
        <label for="token">Token</label>
        <input
          id="token"
          type="password"
          autoComplete="off"
          spellcheck={false}
          required
          autofocus
          value={token}
          onInput={({ currentTarget }) => setToken(currentTarget.value)}
        />
        {failure === undefined ? undefined : <Failure failure={failure} />}
        <button type="submit" class="primary" disabled={busy}>
          Sign in
        </button>
        <p class="quiet">
          <code>skein ui</code> on a machine of the cluster opens this page signed in. Any other token that the API
          takes does too, such as that of <code>kubectl create token</code>.
        </p>
      </form>
    </main>
  );
}
