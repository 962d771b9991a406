// Listeners come from src/platform/net/listeners.ts, which charges their time and memory to the caller. No other file imports a way
// to make one, unless it is listed here.

const FACTORY = 'src/platform/net/listeners.ts';
const MODULE = String.raw`'(?:node:)?(?:net|tls|http|https|http2|dgram|ws)'`;
const IMPORTS = new RegExp(String.raw`\b(?:import|export) (?!type )([^;']+) from ${MODULE}|\bimport\(${MODULE}\)`, 'g');
const MAKERS = /^(?:createServer|createSecureServer|createSocket|Server|WebSocketServer)\b/;

/** Commands and installers serve no cluster. */
const OUTSIDE_THE_AGENT = /^src\/(?:cli|installation)\//;

/**
 * Why each is not from the factory. Pods or workers do reach the API's port with its handshakes for links and joins, the
 * probes, the userspace proxy and the forwarders.
 */
const EXEMPT = {
  'control/apiserver/http/listener.ts':
    'it has its own thread, addresses share its connections, requests wait in priority levels, and bodies and watches count as client memory',
  'features/federation/links/handshake.ts': 'it never listens, and only starts TLS on an accepted connection',
  'features/federation/links/listener.ts': 'only a third site has it, and that runs no pods',
  'node/devices/node-devices.ts': 'only root can open its sockets',
  'node/dns/forwarder.ts': 'it only takes the reply to its own query',
  'node/ingress/free-port.ts': 'it only tests whether a port is free',
  'node/network/paths/probe-sockets.ts': 'it answers only the signed probes of nodes, one datagram with another',
  'node/proxy/userspace/listener.ts': 'it only copies bytes for a limited number of flows, which callers share fairly',
  'node/runtime/cri/cni.ts': 'only the runtime can open its socket',
  'node/runtime/docker/gated-starts.ts': "it serves skein's own program once, before the container's begins",
  'platform/net/tcp-forwarder.ts':
    'it only copies bytes for a limited number of connections, which addresses share fairly',
  'volumes/journal/control.ts': 'only root can open its socket',
  'volumes/journal/receiver/receiver.ts':
    'it has a process of its own, and takes connections only from the nodes whose logs it expects',
  'security/ca/join-endpoint.ts': 'it never listens, and serves one bounded request on an accepted connection',
  'security/ca/join-listener.ts': 'it listens only before the machine has joined',
};

/** An import of a whole module counts, because it hides what is used. */
const makesListeners = (text) =>
  [...text.matchAll(IMPORTS)].some(
    ([, names]) =>
      !names?.startsWith('{') ||
      names
        .slice(1)
        .split(',')
        .some((name) => MAKERS.test(name.trim())),
  );

export function listenerProblems(file, text) {
  if (file === FACTORY || OUTSIDE_THE_AGENT.test(file)) return [];
  const isExempt = Object.hasOwn(EXEMPT, file.slice('src/'.length));
  if (makesListeners(text) === isExempt) return [];
  return [
    isExempt
      ? `${file}: makes no listener: remove it from scripts/check/listeners.mjs`
      : `${file}: take listeners from ${FACTORY}, or see scripts/check/listeners.mjs`,
  ];
}
