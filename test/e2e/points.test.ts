/** A bad update is undone with its data, by a user who has only the project. test/release/points.test.ts adds databases and the loss of a machine. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { eventually } from '../support/eventually.js';
import { useCluster } from './harness/cluster.js';
import { useProject } from './harness/compose.js';
import { run, type Result } from './harness/command.js';
import { commandLine, MAIN } from './harness/program.js';

/** Version 2 destroys the rows when it starts. Each version writes a last row when it is stopped. */
const COMPOSE = `name: shop
services:
  db:
    image: busybox:skein
    command:
      - sh
      - -c
      - |
        [ $$VERSION = 1 ] || echo migrated | tee /data/rows >/log/rows
        trap 'echo stopped $$VERSION >>/data/rows; exit' TERM
        touch /tmp/ready
        while :; do sleep 0.1; done
    environment: [VERSION]
    healthcheck: {test: test -e /tmp/ready, interval: 1s}
    volumes: [data:/data, log:/log, cache:/cache]
volumes:
  data: {x-skein: {size: 100m}}
  log: {x-skein: {size: 100m, storage_class: skein-local}}
  cache: {x-skein: {storage_class: skein-directory}}
`;

describe('the points of a Compose project', function () {
  this.timeout(240_000);
  const cluster = useCluster(1, { problems: [] });
  const project = useProject(cluster);
  const grant = () => join(project.directory, 'grant.yaml');

  function as(kubeconfig: string, ...words: string[]): Promise<Result> {
    const { program, args, env } = cluster.lab.commandOn(1, commandLine(MAIN, ...words));
    return run(program, args, { env: { ...env, KUBECONFIG: kubeconfig }, timeoutMs: 200_000 });
  }
  async function must(kubeconfig: string, ...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await as(kubeconfig, ...words);
    assert.equal(code, 0, stdout + stderr);
    return stdout + stderr;
  }
  const user = (...words: string[]) => must(grant(), ...words);
  const up = () => user('up', '--project-directory', project.directory);
  const inDb = (script: string, namespace = 'shop') =>
    cluster.kubectlMust(1, ['-n', namespace, 'exec', 'db-0', '--', 'sh', '-c', script]);
  const state = () => inDb('echo $VERSION; cat /data/rows /log/rows');

  it('takes a point after an update has stopped the service, and names what has none', async () => {
    await project.write({ 'compose.yaml': COMPOSE, '.env': 'VERSION=1\n' });
    await must(cluster.kubeconfig, 'access', 'grant', 'dev', '-p', 'shop', '-o', grant());
    await up();
    await inDb('echo order | tee /data/rows >/log/rows');
    await project.write({ '.env': 'VERSION=2\n' });
    assert.match(
      await up(),
      /volume cache: no point, because it is a plain directory\nTook the point \S+ of data, log\./,
    );
    assert.equal(await state(), '2\nmigrated\nmigrated\n');
    assert.match(await user('volume', 'points', '-p', 'shop'), /^data +(\S+) .* before an update .*\nlog +\1 /m);
  });

  it('says what it would discard, and changes nothing without consent', async () => {
    const { code, stdout, stderr } = await as(grant(), 'rollback', '-p', 'shop', '--data');
    assert.equal(code, 1);
    assert.match(
      stdout + stderr,
      /rewind volume data to \S+ \(before an update\): this discards the writes of the last \d+ s/,
    );
    assert.match(stderr, /the volume cache stays as it is: it is a plain directory\n[^]*Confirm with --yes/);
    assert.equal(await state(), '2\nmigrated\nmigrated\n');
  });

  it('returns to the earlier version with every write that it made, on the same claims', async () => {
    const claims = () => cluster.kubectlMust(1, ['-n', 'shop', 'get', 'pvc', '-o', 'jsonpath={..uid}']);
    const before = await claims();
    await inDb('echo new order >>/data/rows');
    assert.match(await user('rollback', '-p', 'shop', '--data', '--yes'), /run skein rewind --undo/);
    assert.equal(await state(), '1\norder\nstopped 1\norder\n');
    assert.equal(await claims(), before);
  });

  it('gets the replaced data back from the trash, also after the points were dropped', async () => {
    assert.match(await user('volume', 'trash', 'list'), /shop\/data +Rewound/);
    await user('volume', 'points', '-p', 'shop', '--drop', '--yes');
    await user('rewind', '-p', 'shop', '--undo', '--yes');
    assert.equal(await state(), '1\nmigrated\nnew order\nstopped 2\nmigrated\n');
  });

  it("lets the project's user restore an entry of its trash as a new claim", async () => {
    const [, entry = ''] = /^(\S+) +shop\/log +Rewound/m.exec(await user('volume', 'trash', 'list')) ?? [];
    assert.match(
      await user('volume', 'trash', 'restore', entry, '--claim', 'earlier'),
      /restored as the claim shop\/earlier/,
    );
    await user('delete', '-n', 'shop', 'pvc', 'earlier');
    await eventually('its data is in the trash again', 60_000, async () =>
      /shop\/earlier +ClaimDeleted/.test(await user('volume', 'trash', 'list')),
    );
  });

  it('starts a copy with the data of a point, but only where the user may', async () => {
    const copy = ['rewind', '-p', 'shop', '--undo', '--as', 'shop-then'];
    assert.match((await as(grant(), ...copy)).stderr, /forbidden/);
    await must(cluster.kubeconfig, ...copy);
    const rows = await eventually('the copy runs', 60_000, () => inDb('cat /data/rows', 'shop-then'));
    assert.equal(rows.value, 'order\nstopped 1\nstopped 1\n');
    assert.match((await as(grant(), 'volume', 'points', '-p', 'shop', '-n', 'shop-then')).stderr, /forbidden/);
  });
});
