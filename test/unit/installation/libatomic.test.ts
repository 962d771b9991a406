/** `packaging/libatomic` and the launcher, with a Node.js that lacks the library and a package manager that records its calls. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

describe('a release on a machine without libatomic', () => {
  let root: string;
  const script = (path: string, text: string) =>
    writeFileSync(join(root, path), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  const manager = (name: string, then = `: >${root}/library`) =>
    script(`path/${name}`, `echo "${name} $*" >>${root}/calls\n${then}`);
  const skein = (...args: string[]) => {
    const { status, stdout, stderr } = spawnSync(join(root, 'bin/skein'), args, {
      env: { PATH: join(root, 'path') },
      encoding: 'utf8',
    });
    return { status, stdout, stderr, calls: readFileSync(join(root, 'calls'), 'utf8') };
  };
  const refusal = (command: string) => `error: Node.js needs the library libatomic. As root, run: ${command}\n`;

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'skein-libatomic-'));
    for (const folder of ['bin', 'path']) mkdirSync(join(root, folder));
    cpSync('packaging', join(root, 'packaging'), { recursive: true });
    cpSync('packaging/skein', join(root, 'bin/skein'));
    for (const name of ['sh', 'dirname', 'readlink'])
      symlinkSync(
        execFileSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).trim(),
        join(root, 'path', name),
      );
    writeFileSync(join(root, 'calls'), '');
    script('path/id', 'echo 0');
    script(
      'bin/node',
      `[ -e ${root}/library ] || { echo "$0: error while loading shared libraries: libatomic.so.1: cannot open shared object file" >&2; exit 127; }\necho ran`,
    );
  });
  afterEach(() => rmSync(root, { recursive: true, force: true }));

  for (const [name, library] of Object.entries({
    'apt-get': 'libatomic1',
    zypper: 'libatomic1',
    dnf: 'libatomic',
    yum: 'libatomic',
  })) {
    it(`gets it from ${name} at the installation, once`, () => {
      manager(name);
      assert.equal(skein('install').stdout, 'ran\n');
      const { status, calls } = skein('install');
      assert.equal(status, 0);
      assert.match(calls, new RegExp(`^${name} .*install .*${library}\n$`));
    });
  }

  it("fetches apt's lists if a new machine has none", () => {
    manager('apt-get', `case $* in *update) : >${root}/lists ;; *) [ -e ${root}/lists ] && : >${root}/library ;; esac`);
    assert.equal(skein('install').stdout, 'ran\n');
  });

  it("waits until the machine's own update has released those lists", () => {
    script('path/sleep', `: >${root}/released`);
    const update = `[ -e ${root}/released ] || { echo 'E: Could not get lock' >&2; exit 100; }; : >${root}/lists`;
    manager('apt-get', `case $* in *update) ${update} ;; *) [ -e ${root}/lists ] && : >${root}/library ;; esac`);
    assert.equal(skein('install').stdout, 'ran\n');
  });

  it('names the command if the package cannot be installed', () => {
    manager('dnf', 'exit 1');
    const { status, stdout, stderr } = skein('install');
    assert.deepEqual([status, stdout, stderr], [1, '', refusal('dnf install -y libatomic')]);
  });

  it('installs nothing for an upgrade, against a flag, or without root', () => {
    manager('apt-get');
    const refused = { status: 1, stdout: '', stderr: refusal('apt-get install -y libatomic1'), calls: '' };
    assert.deepEqual(skein('--version'), refused);
    assert.deepEqual(skein('install', '--no-packages'), refused);
    assert.deepEqual(skein('install', '--help'), refused);
    script('path/id', 'echo 1000');
    assert.deepEqual(skein('install'), refused);
  });
});
