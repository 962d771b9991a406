import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { LoginSettings } from '../../api/authentication/login.js';
import { useApp } from '../app.js';
import { ApiFailure } from '../net/api.js';
import { beginSignIn, finishSignIn, loginSettings } from '../net/oidc.js';
import { Failure } from '../parts/failure.js';
import { Mark } from '../parts/mark.js';

export function SignIn(): JSX.Element {
  const { api } = useApp();
  const [token, setToken] = useState('');
  const [failure, setFailure] = useState<unknown>();
  const [busy, setBusy] = useState(false);

  const [provider, setProvider] = useState<LoginSettings>();

  const attempt = async (work: () => Promise<void>) => {
    setBusy(true);
    setFailure(undefined);
    try {
      await work();
    } catch (error) {
      setFailure(error);
    } finally {
      setBusy(false);
    }
  };

  const signIn = async (wanted: string, refused: string, refreshToken?: string) => {
    try {
      // Every authenticated user may ask this, so a wrong token is refused here.
      await api.json('/apis/authentication.k8s.io/v1/selfsubjectreviews', {
        method: 'POST',
        body: { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' },
        token: wanted,
      });
    } catch (error) {
      throw error instanceof ApiFailure && error.code === 401 ? new Error(refused) : error;
    }
    api.signIn(wanted, refreshToken);
  };

  const submit = (event: Event) => {
    event.preventDefault();
    void attempt(() => signIn(token.trim(), 'This token is not valid. It may have expired.'));
  };

  useEffect(() => {
    loginSettings(api).then(setProvider, setFailure);
    void attempt(async () => {
      const tokens = await finishSignIn(api, sessionStorage);
      const refused = "The identity provider signed you in, but the cluster's rules refuse your token.";
      if (tokens) await signIn(tokens.idToken, refused, tokens.refreshToken);
    });
  }, [api]);

  return (
    <main class="sign-in">
      <form onSubmit={submit}>
        <h1>
          <Mark /> skein
        </h1>
        {api.hasExpired ? (
          <p class="notice">Your link or session has expired, or was revoked. Sign in again.</p>
        ) : undefined}
        {provider && (
          <button
            type="button"
            class="primary"
            disabled={busy}
            onClick={() => void attempt(() => beginSignIn(provider, sessionStorage))}
          >
            Continue with {new URL(provider.issuer).host}
          </button>
        )}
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
        <button type="submit" class={provider ? undefined : 'primary'} disabled={busy}>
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
