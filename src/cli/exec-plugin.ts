/** Runs the credential plugin that a kubeconfig's user names (`client.authentication.k8s.io`), as kubectl does. */
import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { isRecord } from '../base/is-record.js';
import type { CliContext } from './context.js';
import { CliError, systemText } from './failure.js';

export const EXEC_API_VERSION = 'client.authentication.k8s.io/v1';

export interface ExecCredential {
  readonly apiVersion?: string;
  readonly spec?: {
    readonly interactive?: boolean;
    readonly cluster?: {
      readonly server: string;
      readonly 'certificate-authority-data'?: string | undefined;
      readonly 'tls-server-name'?: string | undefined;
    };
  };
  readonly status?: {
    readonly token?: unknown;
    readonly clientCertificateData?: unknown;
    readonly clientKeyData?: unknown;
  };
}

export interface ExecPlugin {
  /** The `exec` field of the user. */
  readonly fields: Readonly<Record<string, unknown>>;
  /** The directory of its kubeconfig. */
  readonly dir: string;
}

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

/** Has no deadline: the plugin may be waiting for its user. Throws a {@link CliError}. */
export function runExecPlugin(
  { fields, dir }: ExecPlugin,
  { server, ca, serverName }: { readonly server: string; readonly ca?: string; readonly serverName?: string },
  context: CliContext,
): { token: string } | { cert: string; key: string } {
  const { command, apiVersion, interactiveMode, provideClusterInfo } = fields;
  if (typeof command !== 'string' || typeof apiVersion !== 'string') {
    throw new CliError('the credential plugin of the kubeconfig needs a command and an apiVersion');
  }
  const interactive = interactiveMode !== 'Never' && 'isTTY' in context.stdin && context.stdin.isTTY === true;
  const authority = ca && Buffer.from(ca).toString('base64');
  const cluster = { server, 'certificate-authority-data': authority, 'tls-server-name': serverName };
  const spec = { interactive, ...(provideClusterInfo === true ? { cluster } : {}) };
  const own = listOf(fields['env']).filter(isRecord);
  const { error, status, stdout } = spawnSync(
    command.includes('/') ? resolve(dir, command) : command,
    listOf(fields['args']).map(String),
    {
      env: {
        ...context.env,
        ...Object.fromEntries(own.map(({ name, value }) => [String(name), String(value)])),
        KUBERNETES_EXEC_INFO: JSON.stringify({ apiVersion, kind: 'ExecCredential', spec }),
      },
      stdio: [interactive ? 'inherit' : 'ignore', 'pipe', 'inherit'],
      encoding: 'utf8',
    },
  );
  const failed = (why: string) => new CliError(`getting credentials: ${command}: ${why}`, 1, { cause: error });
  if (error) throw failed(systemText(error));
  if (status !== 0) throw failed(`exit code ${status}`);
  const { token, clientCertificateData: cert, clientKeyData: key } = statusIn(stdout);
  if (typeof token === 'string' && token !== '') return { token };
  if (typeof cert === 'string' && typeof key === 'string') return { cert, key };
  throw failed('it printed no ExecCredential with a token or a certificate');
}

function statusIn(output: string): NonNullable<ExecCredential['status']> {
  try {
    return (JSON.parse(output) as ExecCredential).status ?? {};
  } catch {
    return {};
  }
}
