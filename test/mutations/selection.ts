/** See `scripts/mutations --selection`. Runs from the root of the checkout. */
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { mutated, MUTATIONS } from '../simulation/data/mutations.js';

/** Commits that fixed a fault, each with the test that came with it. The last two tests start the release. */
const FIXES: Readonly<Record<string, string>> = {
  '02f52aa0': 'test/unit/p2p/gossip.test.ts',
  b14d2cc3: 'test/unit/node/addresses/address-holder.test.ts',
  '2bd9bd16': 'test/unit/admin/conflicts-endpoint.test.ts',
  e029c9ce: 'test/unit/cluster/majority.test.ts',
  '8d4f561d': 'test/unit/node/dns/container-names.test.ts',
  c8c33b55: 'test/unit/control/controllers/cronjob/controller.test.ts',
  '5619da04': 'test/simulation/whole-shutdown.test.ts',
  '0e5edfbc': 'test/simulation/volume-groups.test.ts',
  '25b9afff': 'test/integration/agent/set-aside.test.ts',
  b53572c3: 'test/integration/agent/compose-operations.test.ts',
};
const HISTORIES = 'test/simulation/data-histories.test.ts';

const clone = mkdtempSync(join(tmpdir(), 'skein-selection-'));
const git = (...args: string[]) => execFileSync('git', ['-C', clone, ...args]);

/** The reason that this checkout's selection gives for running the test after the clone's uncommitted changes. */
function reasonFor(test: string): string | undefined {
  const input = `${test.split('/')[1]} ${test}\n`;
  const args = [resolve('scripts/test.d/changed.mjs'), 'HEAD'];
  const { stdout, stderr } = spawnSync(process.execPath, args, { cwd: clone, input, encoding: 'utf8' });
  return stdout === input ? /^ {2}(\S.*):$/m.exec(stderr)?.[1] : undefined;
}

function fails(test: string): boolean {
  const args = ['--no-color', '--bail', '--exit', '--timeout', '60000', test];
  return /^ {2}1 failing$/m.test(spawnSync('node_modules/.bin/mocha', args, { cwd: clone, encoding: 'utf8' }).stdout);
}

function report(name: string, test: string, isFailing: boolean): void {
  const reason = reasonFor(test);
  const isSound = isFailing && reason !== undefined;
  console.log(
    `${isSound ? 'ok    ' : 'FAILED'}  ${name}: ${test} ${isFailing ? (reason ?? 'is not selected') : 'passes'}`,
  );
  if (!isSound) process.exitCode = 1;
}

try {
  git('clone', '--quiet', '--shared', resolve('.'), '.');
  symlinkSync(resolve('node_modules'), join(clone, 'node_modules'));
  cpSync(existsSync('dist/record.json') ? 'dist/record.json' : 'test/record.json', join(clone, 'dist/record.json'));
  // `scripts/mutations` itself shows that these tests fail.
  for (const [name, mutation] of Object.entries(MUTATIONS)) {
    const file = join(clone, mutation.file);
    writeFileSync(file, mutated(readFileSync(file, 'utf8'), mutation));
    report(name, 'test' in mutation.foundBy ? mutation.foundBy.test : HISTORIES, true);
    git('checkout', '--quiet', '--force');
  }
  for (const [commit, test] of Object.entries(FIXES)) {
    git('checkout', '--quiet', '--force', commit);
    git('restore', `--source=${commit}^`, 'src');
    report(`without ${commit}`, test, fails(test));
  }
} finally {
  rmSync(clone, { recursive: true, force: true });
}
