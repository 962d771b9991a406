// Lets a machine in a network namespace reach package registries, and nothing else: each address there leads to one host.
//
//   node forward-registries.mjs NAMESPACE ADDRESS=URL...
import { spawn } from 'node:child_process';
import { connect } from 'node:net';
import { pipeline } from 'node:stream';

// A socket stays in the namespace in which it was made, so a child process makes it and hands it over.
const LISTEN = `const server = net.createServer().listen(process.argv[2], process.argv[1], () =>
  process.send('listening', server, () => server.close(() => process.disconnect())))`;

const [namespace, ...routes] = process.argv.slice(2);
for (const route of routes) {
  const address = route.slice(0, route.indexOf('='));
  const url = new URL(route.slice(address.length + 1));
  const port = url.port || (url.protocol === 'https:' ? '443' : '80');
  const args = [`--net=/run/netns/${namespace}`, process.execPath, '-e', LISTEN, address, port];
  spawn('nsenter', args, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] }).on('message', (_, server) =>
    server?.on('connection', (client) => pipeline(client, connect(Number(port), url.hostname), client, () => {})),
  );
}
