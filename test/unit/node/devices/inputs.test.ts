import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { matchesWildcard } from '../../../../src/base/wildcards.js';
import { MAX_CDI_BYTES, parseCdiFile } from '../../../../src/node/devices/cdi-file.js';
import { CdiRegistry } from '../../../../src/node/devices/cdi-registry.js';
import { parseOffer } from '../../../../src/node/devices/offers.js';
import { engineDevices } from '../../../../src/node/runtime/docker/devices.js';
import { PLAIN_ENGINE } from '../../../../src/node/runtime/docker/features.js';

const cdi = (edits: string) =>
  `cdiVersion: 0.7.0\nkind: example.com/gpu\ndevices:\n- name: 0\n  containerEdits: ${edits}\n`;

describe('the devices setting', () => {
  it('takes a name, a path and options', () => {
    assert.deepEqual(parseOffer('dri=/dev/dri/  share=10'), {
      resource: 'skein.dev/dri',
      path: '/dev/dri',
      containerPath: undefined,
      share: 10,
    });
    assert.deepEqual(parseOffer('example.com/stick=/dev/serial/by-path/pci-0:1* as=/dev/stick'), {
      resource: 'example.com/stick',
      path: '/dev/serial/by-path/pci-0:1*',
      containerPath: '/dev/stick',
      share: 1,
    });
  });

  it('says what is wrong with a line', () => {
    for (const [line, problem] of [
      ['', /NAME=PATH/],
      ['/dev/dri', /NAME=PATH/],
      ['kubernetes.io/x=/dev/null', /not a name/],
      ['x=/dev/../etc/shadow', /below \/dev/],
      ['x=/dev/', /below \/dev/],
      ['x=/dev/*/a', /last part/],
      ['x=/dev/null share=0', /from 1 to 1000/],
      ['x=/dev/null share=1e2', /from 1 to 1000/],
      ['x=/dev/null as=null', /absolute/],
      ['x=/dev/null shared', /unknown option "shared"/],
    ] as const) {
      assert.match(parseOffer(line) as string, problem, line);
    }
  });

  it('matches wildcards against whole names', () => {
    const matching = (pattern: string) =>
      ['ttyUSB0', 'ttyUSB10', 'ttyS0', 'a'].filter((name) => matchesWildcard(pattern, name));
    assert.deepEqual(['tty*B*0', '*S0', 'a*a', 'ttyUSB'].map(matching), [['ttyUSB0', 'ttyUSB10'], ['ttyS0'], [], []]);
  });
});

describe('a CDI file', () => {
  it('may be YAML from any editor', () => {
    const text = `\ufeff${cdi('{deviceNodes: [{path: /dev/a, fileMode: 0660}], env: null}').replaceAll('\n', '\r\n')}`;
    for (const encoding of ['utf8', 'utf16le'] as const) {
      const [device] = parseCdiFile(Buffer.from(text, encoding)).devices;
      assert.deepEqual([device?.name, device?.containerEdits.deviceNodes[0]?.fileMode], ['0', 0o660]);
    }
  });

  it('is refused with its first mistake', () => {
    for (const [text, problem] of [
      ['', /expected object/],
      [cdi('{}').replace('0.7.0', '9.0.0'), /cdiVersion: must be a version/],
      [cdi('{}').replace('example.com/', ''), /kind: must be VENDOR\/CLASS/],
      [`${cdi('{}')}- {name: '0', containerEdits: {}}`, /has a name twice/],
      [`${cdi('{}')}kind: other.com/gpu`, /kind/],
      [cdi('{privileged: true}'), /Unrecognized key: "privileged"/],
      [cdi('{env: [=x]}'), /env.0: must be NAME=VALUE/],
      [cdi('{deviceNodes: [{path: dev/a}]}'), /path: must be an absolute path/],
      [cdi('{deviceNodes: [{path: /dev/a, major: -1}]}'), /major/],
      [cdi('{hooks: [{hookName: sometime, path: /bin/true}]}'), /hookName/],
      [cdi('['.repeat(10_000)), /nested deeper/],
      [' '.repeat(MAX_CDI_BYTES + 1), /larger than/],
    ] as const) {
      assert.throws(() => parseCdiFile(Buffer.from(text)), problem);
    }
  });

  it('overrides one of an earlier directory, conflicts with one beside it, and is refused for what cannot be applied', async () => {
    const root = await mkdtemp(join(tmpdir(), 'cdi-'));
    try {
      const directories = [join(root, 'etc'), join(root, 'run')];
      for (const directory of directories) await mkdir(directory);
      const registry = new CdiRegistry(directories, () => undefined);
      const resolve = () => registry.resolve(['example.com/gpu=0']);
      await assert.rejects(resolve(), /unresolvable CDI device example.com\/gpu=0: no file/);
      await writeFile(join(root, 'etc/a.yaml'), cdi('{intelRdt: {closID: a}}'));
      await assert.rejects(resolve(), /needs intelRdt, which is not supported/);
      await writeFile(join(root, 'run/a.yaml'), cdi('{env: [FROM=run]}'));
      assert.deepEqual((await resolve()).env, ['FROM=run']);
      await writeFile(join(root, 'run/b.yaml'), cdi('{}'));
      await assert.rejects(resolve(), /both .*a.yaml and .*b.yaml define it/);
    } finally {
      await rm(root, { recursive: true });
    }
  });

  it("is left to a Docker Engine that reads CDI when the engine's API cannot say it", () => {
    const mounts = [{ source: '/lib/a', destination: '/lib/a', options: ['ro', 'nosuid', 'bind'] }];
    const grants = { nodes: [], annotations: {}, cdi: { names: ['example.com/gpu=0'], nodes: [], hooks: [], mounts } };
    assert.throws(() => engineDevices(grants, PLAIN_ENGINE), /cannot apply the option nosuid of the mount at \/lib\/a/);
    assert.deepEqual(engineDevices(grants, { ...PLAIN_ENGINE, cdi: true }), {
      devices: [],
      mounts: [],
      hostConfig: { DeviceRequests: [{ Driver: 'cdi', DeviceIDs: ['example.com/gpu=0'] }] },
    });
  });
});
