/** emptyDir: who writes which mode on which medium, and volumes made of it. */
import assert from 'node:assert/strict';
import type { Context, Rows, RowTest } from '../framework/context.js';
import { Pods, shell } from '../framework/pods.js';

const volume = (inMemory: boolean) => ({ name: 'v', emptyDir: inMemory ? { medium: 'Memory' } : {} });
const mounted = { volumeMounts: [{ name: 'v', mountPath: '/test-volume' }] };

function checkMedium(type: string | undefined, inMemory: boolean): void {
  assert.equal(type === 'tmpfs', inMemory, `the volume is on ${type}`);
}

const file =
  (mode: string, uid: number, inMemory: boolean): RowTest =>
  async (t) => {
    const pods = await Pods.open(t, 'emptydir');
    const script = `cd /test-volume; echo content >file; chmod ${mode} file
stat -c '%a %u' file; cat file; stat -f -c %T .`;
    const said = await pods.script(script, mounted, {
      volumes: [volume(inMemory)],
      securityContext: { runAsUser: uid },
    });
    const [status, content, type] = said.split('\n');
    assert.deepEqual([status, content], [`${Number(mode)} ${uid}`, 'content']);
    checkMedium(type, inMemory);
  };

const directory =
  (inMemory: boolean): RowTest =>
  async (t) => {
    const pods = await Pods.open(t, 'emptydir');
    const spec = { volumes: [volume(inMemory)] };
    const [mode, type] = (await pods.script('cd /test-volume; stat -c %a .; stat -f -c %T .', mounted, spec)).split(
      '\n',
    );
    assert.equal(mode, inMemory ? '1777' : '777');
    checkMedium(type, inMemory);
  };

async function shared(t: Context): Promise<void> {
  const pods = await Pods.open(t, 'emptydir');
  const said = await pods.output({
    volumes: [volume(false)],
    containers: [
      shell('until [ -s /test-volume/file ]; do sleep 0.1; done; cat /test-volume/file', mounted),
      shell('echo from the other >/test-volume/new; mv /test-volume/new /test-volume/file', {
        ...mounted,
        name: 'writer',
      }),
    ],
  });
  assert.equal(said, 'from the other\n');
}

/** Both are written to directories of the node below one of the pod: neither may hide the other. */
async function noConflict(t: Context): Promise<void> {
  const pods = await Pods.open(t, 'wrapper');
  await t.core('secrets', pods.namespace).create({ metadata: { name: 'one' }, stringData: { key: 'secret' } });
  await t.core('configmaps', pods.namespace).create({ metadata: { name: 'one' }, data: { key: 'configmap' } });
  const said = await pods.script(
    'cat /secret/key /configmap/key',
    { volumeMounts: ['secret', 'configmap'].map((name) => ({ name, mountPath: `/${name}` })) },
    {
      volumes: [
        { name: 'secret', secret: { secretName: 'one' } },
        { name: 'configmap', configMap: { name: 'one' } },
      ],
    },
  );
  assert.equal(said, 'secretconfigmap');
}

/** Fifty volumes in each of five pods of one node, all there when the containers start. */
async function noRace(t: Context): Promise<void> {
  const pods = await Pods.open(t, 'wrapper');
  const names = Array.from({ length: 50 }, (_, i) => `racey-${i}`);
  const configMaps = t.core('configmaps', pods.namespace);
  await Promise.all(names.map((name) => configMaps.create({ metadata: { name }, data: { 'data-1': name } })));
  const [node] = await t.core('nodes').names();
  const spec = {
    nodeSelector: { 'kubernetes.io/hostname': node },
    volumes: names.map((name) => ({ name, configMap: { name } })),
  };
  const volumeMounts = names.map((name) => ({ name, mountPath: `/etc/config/${name}` }));
  const outputs = Array.from({ length: 5 }, () =>
    pods.script('cat /etc/config/*/data-1 | wc -c', { volumeMounts }, spec),
  );
  for (const said of await Promise.all(outputs)) assert.equal(Number(said), names.join('').length);
}

const matrix = ['0644', '0666', '0777'].flatMap((mode) =>
  [false, true].flatMap((inMemory) =>
    [0, 1001].map((uid) => {
      const id = `ed-${uid === 0 ? 'root' : 'nonroot'}-${mode}${inMemory ? '-mem' : ''}`;
      return [id, file(mode, uid, inMemory)] as const;
    }),
  ),
);

export const rows: Rows = {
  ...Object.fromEntries(matrix),
  'ed-mode': directory(false),
  'ed-mode-mem': directory(true),
  'ed-shared': shared,
  'edw-conflict': noConflict,
  'edw-race': noRace,
};
