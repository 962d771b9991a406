/** Opens the WebSocket of a pod's `exec` subresource, or of `attach` if the query has no command. */
import WebSocket from 'ws';
import type { Pod } from '../api/types/core-v1.js';
import { PODS } from '../api/resource.js';
import { pathOf } from '../client/http-client.js';
import { credentialsFor, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { trusting } from '../base/ca-bundle.js';

const PROTOCOL = 'v5.channel.k8s.io';

export function execSocket(
  { metadata }: Pod,
  query: URLSearchParams,
  flags: ConnectionFlags,
  context: CliContext,
): WebSocket {
  const { server, token, serverName, insecureSkipTlsVerify, ...tls } = credentialsFor(flags, context);
  const path = pathOf(PODS, metadata.namespace, metadata.name, query.has('command') ? 'exec' : 'attach');
  return new WebSocket(`${server.replace(/^http/, 'ws').replace(/\/$/, '')}${path}?${query.toString()}`, PROTOCOL, {
    ...trusting(tls.ca),
    ...(tls.cert === undefined ? {} : { cert: tls.cert }),
    ...(tls.key === undefined ? {} : { key: tls.key }),
    ...(serverName === undefined ? {} : { servername: serverName }),
    ...(insecureSkipTlsVerify ? { rejectUnauthorized: false } : {}),
    ...(token === undefined ? {} : { headers: { Authorization: `Bearer ${token}` } }),
  });
}
