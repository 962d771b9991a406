import assert from 'node:assert/strict';
import { gitProblems } from '../../../src/api/problems/git.js';
import type { World } from '../../../src/api/problems/problem.js';
import { dataOf, RUNNER_LABEL, type GitDeployment, type GitSettings } from '../../../src/api/skein/git-sources.js';
import { branchesIn } from '../../../src/git/repository/branches.js';
import { parseAddress } from '../../../src/git/repository/remote.js';
import { statusRequest } from '../../../src/git/runner/commit-status.js';
import { runsAgain } from '../../../src/git/runner/deploy.js';
import { DeploymentLog, maskOf, MAX_LOG_CHARACTERS } from '../../../src/git/runner/log.js';
import { unversionedAfter } from '../../../src/git/runner/history.js';
import { pauseMs } from '../../../src/git/runner/poll.js';
import { withAbsences } from '../../../src/git/runner/slots.js';
import { settingsOf, type AddFlags } from '../../../src/cli/git/settings.js';
import { byHash, isRisk, Warnings } from '../../../src/compose/warnings.js';
import { diskRefusal } from '../../../src/features/builds/disk-limit.js';
import { ADDRESS } from './commit.js';

const SETTINGS = settingsOf(ADDRESS, {}, undefined);
const FAILED: GitDeployment = {
  namespace: 'shop',
  branch: 'a',
  commit: 'c1',
  subject: '',
  result: 'Failed',
  sinceMs: 0,
  sync: 0,
};

describe('the settings of a Git source', () => {
  it("take Git's forms of an address, and never repeat a refused one", () => {
    assert.deepEqual(Object.values(parseAddress('git@example.com:team/a.git')), [
      'ssh',
      'git',
      'example.com',
      22,
      'team/a.git',
    ]);
    assert.deepEqual(Object.values(parseAddress('ssh://[::1]:2/~/a')), ['ssh', 'git', '[::1]', 2, '~/a']);
    for (const text of [
      'https://secret@a/b',
      'https://a/b?secret',
      'http://a/secret',
      "git@a:secret'",
      'git@a:--secret',
      '/secret',
    ])
      assert.throws(
        () => parseAddress(text),
        ({ message }: Error) => !message.includes('secret'),
      );
  });

  it('stay when they are not given again, except for the trust in another server', () => {
    const before = settingsOf(
      'git@a:b',
      { branch: 'live', hostKey: `SHA256:${'a'.repeat(43)}`, build: 'n', buildMemory: '1g' },
      undefined,
    );
    assert.deepEqual(settingsOf('git@a:b', {}, before), before);
    assert.deepEqual(settingsOf('git@c:b', { build: false }, before), {
      ...before,
      url: 'git@c:b',
      hostKey: undefined,
      build: undefined,
    });
  });

  it('add allowed paths to the earlier ones, until all are taken back', () => {
    const before = settingsOf(ADDRESS, { allowPath: ['/srv/a/', '/etc/ssl/certs:ro'] }, undefined);
    assert.deepEqual(settingsOf(ADDRESS, { allowPath: ['/srv/a:ro'] }, before).allowedPaths, [
      '/srv/a:ro',
      '/etc/ssl/certs:ro',
    ]);
    assert.equal(settingsOf(ADDRESS, { allowPath: false }, before).allowedPaths, undefined);
  });

  it('refuse flags that are malformed or do not fit together', () => {
    const previews = { previews: '*', domain: 'a.test' };
    const wrong: AddFlags[] = [
      { path: ['a/../..'] },
      { interval: '0s' },
      { previews: '*' },
      { ...previews, slots: '0' },
      { ...previews, privileged: true },
      { build: 'n', buildDisk: '5' },
      { ...previews, allowPath: ['/srv'] },
      ...['srv', '/a,/b', '/', '/var:ro', '/srv/../etc/cron.d', '/run/docker.sock:ro'].map((path) => ({
        allowPath: [path],
      })),
    ];
    for (const flags of wrong) assert.throws(() => settingsOf(ADDRESS, flags, undefined), { exitCode: 2 });
    assert.throws(() => settingsOf(ADDRESS, previews, SETTINGS), /production's keys/);
  });
});

describe('the Git runner', () => {
  it('takes no list of branches that was cut off', () => {
    const line = `003a${'a'.repeat(40)} refs/heads/a\n`;
    assert.equal(branchesIn(Buffer.from(`${line}0000`)).heads.size, 1);
    assert.throws(() => branchesIn(Buffer.from(line)), { reason: 'Unreachable' });
  });

  it('repeats an interrupted deployment by itself, a failed one on request, and a good one only by force', () => {
    const repeated = (sync: GitSettings['sync']) =>
      (['Deploying', 'Failed', 'Deployed'] as const)
        .filter((result) => runsAgain({ ...FAILED, result }, { ...SETTINGS, sync }))
        .join();
    assert.deepEqual([{ number: 0, isForced: true }, { number: 1 }, { number: 1, isForced: true }].map(repeated), [
      'Deploying',
      'Deploying,Failed',
      'Deploying,Failed,Deployed',
    ]);
  });

  it('removes a preview only after its branch was missing for the whole time', () => {
    const missing = withAbsences([FAILED], new Map(), 100, 10);
    const returned = withAbsences(missing, new Map([['a', 'c1']]), 105, 10);
    const resultAt = (before: GitDeployment[], nowMs: number) => withAbsences(before, new Map(), nowMs, 10)[0]?.result;
    assert.deepEqual(
      [resultAt(missing, 109), resultAt(missing, 110), resultAt(returned, 110)],
      ['Failed', 'Removing', 'Failed'],
    );
  });

  it('knows a warning about data on another line, but not for another service', () => {
    function hashes(line: number, ...services: string[]): string[] {
      const warnings = new Warnings();
      for (const key of services.map((one) => `services.${one}.volumes[${line}]`))
        for (const isAboutData of [true, false])
          warnings.add({ file: 'compose.yaml', line }, `${key}: ${isAboutData}`, {
            key,
            kind: isAboutData ? 'data' : 'difference',
          });
      return [...byHash('shop', warnings.all().filter(isRisk)).keys()];
    }
    assert.deepEqual(hashes(1, 'a', 'b'), hashes(2, 'a', 'b'));
    // Release 0.4.0 has stored these for the same warning.
    assert.deepEqual(hashes(1, 'a', 'b'), ['2c7dc898bf', 'b340f2f9fc']);
    assert.deepEqual([hashes(1, 'a').length, hashes(1, 'a', 'b').length], [1, 2]);
  });

  it("shows a preview's address although its domain is a variable too", () => {
    const mask = maskOf({ variables: '{"DOMAIN":"example.com","KEY":"long secret"}' }, [], '.pr.example.com');
    assert.equal(mask('https://web-fix.pr.example.com long secret'), 'https://web-fix.pr.example.com ***');
  });

  it('keeps secrets and control characters out of a log of bounded size', () => {
    const log = new DeploymentLog(
      0,
      maskOf({ token: 'abc', variables: '{"A":"long secret","B":"80"}' }, ['KEY="from a file" # note\n']),
      () => undefined,
    );
    for (const part of ['abc 80 long se', 'cret from a file\x1b\n']) log.write(part);
    assert.equal(log.tail.text, '*** 80 *** ***\\x1b\n');
    log.write('line\n'.repeat(10_000));
    assert.ok(log.tail.text.length <= MAX_LOG_CHARACTERS && log.tail.text.startsWith('line\n'));
  });

  it("finds each forge's address for a commit status", () => {
    const urlAt = (host: string) => statusRequest('shop', { ...SETTINGS, url: `git@${host}:a/b.git` }, FAILED).url;
    assert.deepEqual(['github.com', 'gitlab.com', 'example.com'].map(urlAt), [
      'https://api.github.com/repos/a/b/statuses/c1',
      'https://gitlab.com/api/v4/projects/a%2Fb/statuses/c1',
      'https://example.com/api/v1/repos/a/b/statuses/c1',
    ]);
    assert.equal(urlAt('ssh.github.com'), urlAt('github.com'));
  });

  it('ends the status of a commit that a newer one has replaced', () => {
    const stateAt = (host: string) =>
      statusRequest('shop', { ...SETTINGS, url: `git@${host}:a/b.git` }, { ...FAILED, result: 'Superseded' }).body
        .state;
    assert.deepEqual(['github.com', 'gitlab.com'].map(stateAt), ['error', 'canceled']);
  });

  it('asks a server less often while it refuses or limits requests', () => {
    const pauseAfter = (reason: string, nowMs: number) =>
      pauseMs(SETTINGS, { sync: 0, deployments: [], failure: { reason, message: '', sinceMs: 0 } }, nowMs) / 1_000;
    const day = 86_400_000;
    assert.deepEqual(
      [pauseAfter('Denied', 0), pauseAfter('Denied', day), pauseAfter('Unreachable', day)],
      [20, 300, 20],
    );
    assert.deepEqual([pauseAfter('Limited', 0), pauseAfter('Limited', day)], [60, 900]);
  });

  it('lists the last ten commits that became no version, each once', () => {
    const versions = [{ commit: 'c27', time: new Date(FAILED.sinceMs).toJSON(), services: [] }];
    let last: GitDeployment = FAILED;
    for (let index = 0; index < 30; index++)
      for (const _ of ['first try', 'second try'])
        last = { ...FAILED, commit: `c${index}`, history: unversionedAfter(last, `c${index}`, versions) };
    const commits = last.history?.map(({ commit }) => commit) ?? [];
    assert.deepEqual([commits.length, commits[0], commits[1], commits.at(-1)], [10, 'c28', 'c26', 'c18']);
  });

  it('has its failures listed as problems, unless it is paused or its status is malformed', () => {
    const status = dataOf({
      sync: 0,
      deployments: [FAILED],
      skipped: ['b'],
      failure: { reason: 'Denied', message: '', sinceMs: 0 },
    });
    function rules(settings: GitSettings, data = status): string[] {
      const maps = [
        { metadata: { name: 'settings' }, data: dataOf(settings) },
        { metadata: { name: 'status' }, data },
      ];
      const list = (_: unknown, namespace?: string) =>
        namespace ? maps : [{ metadata: { name: 'git-a', labels: { [RUNNER_LABEL]: 'a' } } }];
      return gitProblems({ list } as unknown as World).map(({ rule }) => rule);
    }
    assert.deepEqual(rules(SETTINGS), ['GitDeploymentFailed', 'GitSourceUnreadable', 'GitSourceIncomplete']);
    assert.deepEqual(
      [rules({ ...SETTINGS, isPaused: true }), rules(SETTINGS, { json: '{"deployments":1}' })],
      [[], []],
    );
  });

  it("has a build stopped before the node's pods would be evicted", () => {
    const room = (bavail: number, ffree = 50) => ({ bsize: 2 ** 30, blocks: 100, bavail, files: 100, ffree });
    const refusal = (now: number, inodes?: number) => diskRefusal(room(now, inodes)) ?? '';
    assert.equal(refusal(4), '');
    assert.match([refusal(3), refusal(50, 9)].join(), /less than.*inodes/);
  });
});
