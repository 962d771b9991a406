/** What went wrong, in the one line that a user sees, worded as kubectl words it. */
import { ApiError } from '../api/errors.js';
import { ACCESS_NAMESPACE } from '../api/skein/grants.js';
import { systemText } from '../base/system-text.js';
import { isUnreachable, type UnreachableError } from '../client/http-connection.js';
import { DeployError, ReportedError } from '../compose/deploy/environment.js';

export { systemText };

/** An anticipated failure; its message is shown as it is. */
export class CliError extends Error {
  constructor(
    message: string,
    readonly exitCode = 1,
    options?: { cause?: unknown },
  ) {
    super(message, options);
    this.name = 'CliError';
  }
}

/** The command line itself makes no sense: exit code 2. */
export class UsageError extends CliError {
  constructor(message: string, options?: { cause?: unknown }) {
    super(message, 2, options);
    this.name = 'UsageError';
  }
}

/** Nothing to say beyond what was printed already. */
export class SilentExit extends Error {
  constructor(readonly exitCode: number) {
    super(`exit ${exitCode}`);
  }
}

export interface Failure {
  readonly text: string;
  readonly exitCode: number;
}

export function describeFailure(error: unknown): Failure {
  if (error instanceof CliError) return { text: `error: ${error.message}`, exitCode: error.exitCode };
  if (error instanceof DeployError) return { text: `error: ${error.message}`, exitCode: 1 };
  if (error instanceof ReportedError) return { text: '', exitCode: 1 };
  if (isUnreachable(error)) return { text: unreachableText(error), exitCode: 1 };
  if (error instanceof ApiError) return { text: apiText(error), exitCode: 1 };
  if (isBrokenStream(error)) return { text: 'error: the connection to the server broke', exitCode: 1 };
  return { text: `error: ${systemText(error)}`, exitCode: 1 };
}

/** An answer that ended in the middle: a log or a watch that was followed. */
export const isBrokenStream = (error: unknown): boolean =>
  error instanceof Error &&
  'code' in error &&
  (error.code === 'ECONNRESET' || error.code === 'ERR_STREAM_PREMATURE_CLOSE');

const NEW_KUBECONFIG = 'Get a new kubeconfig from `skein kubeconfig` on a peer, or from an administrator.';

function unreachableText({ host, socketCode, message }: UnreachableError): string {
  if (socketCode === 'ECONNREFUSED') {
    return `The connection to the server ${host} was refused - did you specify the right host or port?`;
  }
  if (/CERT|SELF_SIGNED|ISSUER|SIGNATURE/.test(socketCode)) {
    const text = `Unable to connect to the server: tls: failed to verify certificate: ${withoutHost(message, host)}`;
    if (socketCode === 'CERT_HAS_EXPIRED' || socketCode === 'CERT_NOT_YET_VALID') return text;
    if (socketCode !== 'ERR_TLS_CERT_ALTNAME_INVALID')
      return `${text}\nAnother cluster has this address, or the cluster's keys were rotated. ${NEW_KUBECONFIG}`;
    const name = new URL(`https://${host}`).hostname;
    return `${text}\nAdd this address to that peer's certificate: run \`sudo skein install --add-tls-name ${name}\` there.`;
  }
  return `Unable to connect to the server: ${message}`;
}

const withoutHost = (message: string, host: string) => message.replace(`${host}: `, '');

function apiText(error: ApiError): string {
  if (error.reason === 'Unauthorized') return 'error: You must be logged in to the server (Unauthorized)';
  // The API server ignores a client certificate that it does not trust.
  if (error.reason === 'Forbidden' && error.message.includes('User "system:anonymous"'))
    return `Error from server (Forbidden): ${error.message}\nThe cluster does not know your credentials: they have expired, or its keys were rotated. ${NEW_KUBECONFIG}`;
  if (error.reason === 'Forbidden' && error.message.includes(`User "system:serviceaccount:${ACCESS_NAMESPACE}:`))
    return `Error from server (Forbidden): ${error.message}\nYour grant does not allow this. An administrator can see it with \`skein access list\`, and change it with \`skein access grant --replace\`.`;
  if (error.reason === 'Invalid') return invalidText(error);
  return error.reason ? `Error from server (${error.reason}): ${error.message}` : `Error from server: ${error.message}`;
}

function invalidText({ message, details }: ApiError): string {
  if (!details) return message;
  const what =
    details.kind || details.name
      ? `The ${details.kind ?? ''} "${details.name ?? ''}" is invalid`
      : 'The request is invalid';
  const causes = (details.causes ?? []).map(({ field, message: text = '' }) => (field ? `${field}: ${text}` : text));
  if (causes.length === 0) return message || what;
  if (causes.length === 1) return `${what}: ${causes[0]}`;
  return `${what}: \n${causes.map((cause) => `* ${cause}`).join('\n')}`;
}
