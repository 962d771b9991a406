/**
 * What released builds stored, opened by this one. Each folder of `test/fixtures/releases` has an agent's data directory and the
 * objects that were in it.
 */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import type { KubeObject } from '../../../src/api/object.js';
import { isNotFound } from '../../../src/api/errors.js';
import { CONTROLLERREVISIONS, REPLICASETS, type ResourceRef } from '../../../src/api/resource.js';
import type { Deployment } from '../../../src/api/types/apps-v1.js';
import type { Client } from '../../../src/client/client.js';
import { connect } from '../../../src/cli/connection.js';
import { ServedResources } from '../../../src/cli/resources.js';
import { systemClock } from '../../../src/base/clock.js';
import { must } from '../../e2e/harness/command.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';

const FOLDER = fileURLToPath(new URL('../../fixtures/releases/', import.meta.url));
const FIXTURES = new Map(readdirSync(FOLDER).map((name) => [name, join(FOLDER, name)]));
/** On addresses of its own, so that other tests may have the default ports. */
const ADDRESS = '127.81.0.1';

type Expected = Readonly<Record<string, unknown>> & {
  readonly apiVersion: string;
  readonly kind: string;
  readonly namespace?: string;
  readonly name: string;
};

/** Where something of what was stored is gone or changed. What controllers have added since is none of it. */
function lacking(stored: unknown, found: unknown, growingRules: boolean, path = ''): string[] {
  if (typeof stored !== 'object' || stored === null) {
    return stored === found ? [] : [`${path}: ${JSON.stringify(found)} instead of ${JSON.stringify(stored)}`];
  }
  // A new release adds rules to the default roles.
  if (Array.isArray(stored) && path === '.rules' && growingRules) {
    const present = (found as unknown[] | undefined) ?? [];
    const gone = stored.filter((rule) => !present.some((other) => isDeepStrictEqual(rule, other)));
    return gone.map((rule) => `${path}: lacks ${JSON.stringify(rule)}`);
  }
  if (Array.isArray(stored) && (found as unknown[] | undefined)?.length !== stored.length)
    return [`${path}: another length`];
  return Object.entries(stored).flatMap(([key, value]) =>
    lacking(value, (found as Record<string, unknown> | undefined)?.[key], growingRules, `${path}.${key}`),
  );
}

function opensEveryObject(fixture: string): void {
  /** Times of creation are whole seconds. */
  const startedMs = Date.now() - 1000;
  let dir: string;
  let child: ChildProcess;
  let client: Client;
  const opened: { readonly resource: ResourceRef; readonly namespace: string; readonly name: string }[] = [];

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), 'skein-earlier-'));
    await must('tar', ['-xzf', join(fixture, 'data-dir.tar.gz'), '-C', dir]);
  });
  after(async () => {
    if (child.exitCode === null && child.signalCode === null) {
      const gone = once(child, 'exit');
      child.kill('SIGTERM');
      await gone;
    }
    await rm(dir, { recursive: true, force: true });
  });

  it('has every object whole', async () => {
    const dataDir = join(dir, 'd');
    const place = ['--data-dir', dataDir, '--address', ADDRESS, '--runtime', 'fake', '--proxy-mode', 'none'];
    const [program, ...args] = commandLine(MAIN, 'agent', ...place);
    child = spawn(program, args, { stdio: 'ignore' });
    const server = `https://${ADDRESS}:6443`;
    const silent = { write: () => true, once: () => undefined };
    const context = { stdin: process.stdin, stdout: silent, stderr: silent, env: {}, homeDir: dir, clock: systemClock };
    const { client: http } = await connect({ dataDir, server }, context);
    client = http;
    const { value: served } = await eventually('the agent', 120_000, async () => {
      assert.equal(child.exitCode, null, 'the agent ended');
      return ServedResources.discover(http.connection);
    });
    const expected = JSON.parse(readFileSync(join(fixture, 'expected.json'), 'utf8')) as Expected[];
    assert.ok(expected.length > 0);
    for (const { apiVersion, kind, namespace = '', name, ...rest } of expected) {
      const { value: resource } = await eventually(`the resource of ${kind}`, 20_000, async () => {
        const found =
          served.byKind(apiVersion, kind) ?? (await ServedResources.discover(http.connection)).byKind(apiVersion, kind);
        return found ?? assert.fail(`${kind} is not served`);
      });
      const object = await client.get<KubeObject>(resource, resource.namespaced ? namespace : '', name);
      opened.push({ resource, namespace: resource.namespaced ? namespace : '', name });
      const { labels, annotations, uid } = object.metadata;
      const isDefaultRole = annotations?.['rbac.authorization.kubernetes.io/autoupdate'] === 'true';
      assert.deepEqual(
        lacking(rest, { ...object, labels, annotations, uid }, isDefaultRole),
        [],
        `${kind} ${namespace}/${name}`,
      );
    }
  });

  it('rolls out no workload, also when a client writes back what it read', async () => {
    const workloads = opened.filter(({ resource }) =>
      ['Deployment', 'StatefulSet', 'DaemonSet'].includes(resource.kind),
    );
    assert.ok(workloads.length > 1);
    for (const { resource, namespace, name } of workloads) {
      const read = () => client.get(resource as ResourceRef<Deployment>, namespace, name);
      const { metadata, spec } = await read();
      const { resourceVersion: _, ...unversioned } = metadata;
      const same = await client.update<KubeObject>(resource, { metadata: unversioned, spec });
      // A Deployment's generation counts annotations too, and its controller writes one.
      if (resource.kind !== 'Deployment') assert.equal(same.metadata.generation, metadata.generation, name);
      const changed = await client.patch(resource, namespace, name, 'merge', { spec: { revisionHistoryLimit: 9 } });
      await eventually(`the controller of ${name}`, 60_000, async () => {
        return Number((await read()).status?.observedGeneration) >= (changed.metadata.generation ?? Infinity);
      });
      const { items } = await client.list<KubeObject>(
        resource.kind === 'Deployment' ? REPLICASETS : CONTROLLERREVISIONS,
        {
          namespace,
        },
      );
      const revisions = items.filter((item) => item.metadata.ownerReferences?.[0]?.uid === metadata.uid);
      const areStored = revisions.map((item) => Date.parse(item.metadata.creationTimestamp ?? '') < startedMs);
      assert.deepEqual([...new Set(areStored)], [true], name);
    }
  });

  it('lets every object be labelled and deleted, also one that is invalid now', async () => {
    const own = opened.filter(({ namespace }) => namespace === 'shop');
    for (const { resource, namespace, name } of own) {
      await client.patch(resource, namespace, name, 'merge', { metadata: { labels: { upgraded: 'true' } } });
    }
    for (const { resource, namespace, name } of own) {
      // It may have gone with its owner.
      await client
        .delete(resource, namespace, name)
        .catch((error: unknown) => assert.ok(isNotFound(error), String(error)));
    }
  });
}

for (const [release, fixture] of FIXTURES) {
  describe(`the data directory of the release ${release}`, function () {
    this.timeout(180_000);
    opensEveryObject(fixture);
  });
}
