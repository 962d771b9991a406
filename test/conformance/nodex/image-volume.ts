/** An image as a volume, pulled from a registry on its node's loopback: runtimes need no TLS for that. */
import assert from 'node:assert/strict';
import { gzipSync } from 'node:zlib';
import { configOf, digestOf, tarOf } from '../../contract/runtime/fixtures.js';
import type { Context, Rows } from '../framework/context.js';
import { Pods, shell } from '../framework/pods.js';

const MANIFEST = 'application/vnd.docker.distribution.manifest.v2+json';
/** Answers with the file that the last part of a path names. */
const REGISTRY = `
const files = JSON.parse(process.env.FILES);
const server = require('http').createServer(({ url }, response) => {
  const body = Buffer.from(files[url.split('/').pop()] ?? '', 'base64');
  const type = url.includes('/manifests/') ? '${MANIFEST}' : 'application/octet-stream';
  response.writeHead(body.length > 0 || url === '/v2/' ? 200 : 404, { 'content-type': type, 'content-length': body.length });
  response.end(body);
});
server.listen(0, '127.0.0.1', () => console.log('port', server.address().port, 'open'));`;

async function imageFiles(text: string): Promise<Record<string, string>> {
  const tar = await tarOf([{ name: 'data.json', body: text }]);
  const [config, layer] = [configOf([tar]), gzipSync(tar)];
  const described = (type: string, bytes: Buffer) => ({
    mediaType: `application/vnd.docker.${type}`,
    digest: digestOf(bytes),
    size: bytes.length,
  });
  const parts = {
    config: described('container.image.v1+json', config),
    layers: [described('image.rootfs.diff.tar.gzip', layer)],
  };
  const manifest = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: MANIFEST, ...parts }));
  const named = [
    ['1', manifest] as const,
    ...[manifest, config, layer].map((bytes) => [digestOf(bytes), bytes] as const),
  ];
  return Object.fromEntries(named.map(([name, bytes]) => [name, bytes.toString('base64')]));
}

async function imageVolume(t: Context): Promise<void> {
  const pods = await Pods.open(t, 'image-volume');
  const text = JSON.stringify({ from: pods.namespace });
  const env = [{ name: 'FILES', value: JSON.stringify(await imageFiles(text)) }];
  const registry = await pods.create({
    hostNetwork: true,
    containers: [shell('', { command: ['/bin/node', '-e', REGISTRY], env })],
  });
  const { nodeName } = (await registry.ready()).spec;
  const [, port] = await registry.said(/port (\d+) open/);
  const volumes = [{ name: 'data', image: { reference: `127.0.0.1:${port}/data:1`, pullPolicy: 'Always' } }];
  const mounts = { volumeMounts: [{ name: 'data', mountPath: '/volume' }] };
  const output = await pods.script('cat /volume/data.json; ! touch /volume/new 2>/dev/null', mounts, {
    nodeName,
    volumes,
  });
  assert.equal(output.trim(), text);
}

export const rows: Rows = { 'image-volume': imageVolume };
