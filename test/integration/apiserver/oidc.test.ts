import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Dashboard } from '../../../src/admin/dashboard.js';
import { createAdminApi, type AdminDeps } from '../../../src/admin/routes.js';
import { CONFIGMAPS } from '../../../src/api/resource.js';
import type { KubeObject } from '../../../src/api/object.js';
import type { SelfSubjectReview } from '../../../src/api/types/authentication-v1.js';
import type { ConfigMap } from '../../../src/api/types/core-v1.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { HttpConnection, type HttpCall } from '../../../src/client/http-connection.js';
import { Oidc } from '../../../src/security/authn/oidc/oidc.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { Browser, chromiumProgram } from '../../e2e/harness/browser.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { KUBECTLS, startCluster, type TestCluster } from './cluster.js';
import { IdentityProvider } from './identity-provider.js';

const NAME = 'skein-authentication';
const MAPPINGS = { username: { claim: 'email', prefix: 'oidc:' }, groups: { claim: 'groups', prefix: 'oidc:' } };
const ALICE = 'oidc:alice@example.com';

function configMap(provider: IdentityProvider, authenticator: object = {}, more: object = {}): ConfigMap {
  const issuer = { url: provider.url, audiences: ['skein'], certificateAuthority: provider.caPem };
  const jwt = [{ issuer, claimMappings: MAPPINGS, ...authenticator }];
  const config = { apiVersion: 'apiserver.config.k8s.io/v1', kind: 'AuthenticationConfiguration', jwt, ...more };
  return {
    metadata: { namespace: 'kube-system', name: NAME },
    data: { 'config.yaml': JSON.stringify(config), 'login.yaml': 'clientID: skein' },
  };
}

describe('OIDC sign-in', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let provider: IdentityProvider;
  let home: string;
  /** By a name: the provider takes no https redirect to a loopback address. */
  const dashboardUrl = () => `https://dashboard.localhost:${new URL(cluster.url).port}/ui/`;

  const configure = (authenticator?: object, more?: object) =>
    cluster.client.update(CONFIGMAPS, configMap(provider, authenticator, more));

  async function call<T>(token: string | undefined, request: HttpCall): Promise<T> {
    const connection = new HttpConnection(
      { clock: systemClock },
      { server: cluster.url, ca: cluster.ca?.certPem, token },
    );
    return connection.json<T>(request).finally(() => connection.close());
  }
  const whoIs = async (token: string) => {
    const path = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
    return (await call<SelfSubjectReview>(token, { method: 'POST', path, body: '{}' })).status?.userInfo;
  };
  const refuses = async (claims: object) => assert.rejects(whoIs(await provider.token(claims)), { code: 401 });

  async function grant(name: string, group: string, rules: readonly object[]): Promise<void> {
    const apiGroup = 'rbac.authorization.k8s.io';
    const of = (resource: string) => cluster.registry.find(apiGroup, 'v1', resource) ?? assert.fail(resource);
    await cluster.client.create<KubeObject>(of('clusterroles'), { metadata: { name }, rules } as KubeObject);
    await cluster.client.create<KubeObject>(of('clusterrolebindings'), {
      metadata: { name },
      roleRef: { apiGroup, kind: 'ClusterRole', name },
      subjects: [{ apiGroup, kind: 'Group', name: group }],
    } as KubeObject);
  }

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-oidc-'));
    const dashboard = new Dashboard({ self: 'test', peers: () => [], folders: [join(home, 'ui')] });
    cluster = await startCluster({
      tls: true,
      anonymous: true,
      extension: ({ oidc }) => createAdminApi({ oidc, dashboard } as unknown as AdminDeps),
    });
    provider = await IdentityProvider.start([dashboardUrl()]);
    await assert.rejects(call(undefined, { path: '/skein/v1/login' }), { code: 404 });
    await cluster.client.create(CONFIGMAPS, configMap(provider));
    await grant('everybody', 'system:authenticated', [
      { apiGroups: ['authentication.k8s.io'], resources: ['selfsubjectreviews'], verbs: ['create'] },
      { nonResourceURLs: ['/api*', '/version'], verbs: ['get'] },
    ]);
    await grant('developers', 'oidc:developers', [
      { apiGroups: [''], resources: ['configmaps', 'namespaces'], verbs: ['*'] },
    ]);
    await writeFile(join(home, 'ca.crt'), cluster.ca?.certPem ?? '');
  });
  beforeEach(async () => {
    provider.idTokenSeconds = 3600;
    await configure();
  });
  after(async () => {
    provider?.stop();
    await cluster?.stop();
    await rm(home, { recursive: true, force: true });
  });

  describe('tokens', () => {
    it('are mapped by claims and prefixes', async () => {
      assert.deepEqual(await whoIs(await provider.token({ jti: '7' })), {
        username: ALICE,
        groups: ['oidc:developers', 'system:authenticated'],
        extra: { 'authentication.kubernetes.io/credential-id': ['JTI=7'] },
      });
    });

    it('are refused when expired, unverified, for others, unsigned or signed by another key', async () => {
      await refuses({ exp: Math.floor(systemClock.nowMs() / 1000) - 1 });
      await refuses({ exp: undefined });
      await refuses({ aud: 'other' });
      await refuses({ iss: `${provider.url}/other` });
      await refuses({ email_verified: false });
      await refuses({ groups: [1] });
      const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
      await assert.rejects(whoIs(await provider.token({}, privateKey)), { code: 401 });
      const none = Buffer.from('{"alg":"none"}').toString('base64url');
      await assert.rejects(whoIs(`${none}.${(await provider.token()).split('.')[1]}.`), { code: 401 });
    });

    it('are mapped and validated by expressions', async () => {
      await configure({
        claimValidationRules: [{ claim: 'hd', requiredValue: 'example.com' }, { expression: '!has(claims.guest)' }],
        claimMappings: {
          username: { expression: "'sso:' + claims.sub" },
          groups: { expression: "claims.roles.split(',')" },
          uid: { claim: 'sub' },
          extra: [{ key: 'example.com/tenant', valueExpression: "claims.?tenant.orValue('')" }],
        },
        userValidationRules: [{ expression: "!('banned' in user.groups)" }],
      });
      const claims = { hd: 'example.com', roles: 'a,b', tenant: 't' };
      assert.deepEqual(await whoIs(await provider.token(claims)), {
        username: 'sso:alice',
        uid: 'alice',
        groups: ['a', 'b', 'system:authenticated'],
        extra: { 'example.com/tenant': ['t'] },
      });
      for (const change of [{ hd: 'other' }, { guest: true }, { roles: 'a,banned' }, { roles: undefined }]) {
        await refuses({ ...claims, ...change });
      }
    });

    it('never give a system: name', async () => {
      await configure({
        claimMappings: { username: { claim: 'sub', prefix: '' }, groups: { claim: 'groups', prefix: '' } },
      });
      assert.equal((await whoIs(await provider.token()))?.username, 'alice');
      for (const groups of [['system:masters'], [' system:masters'], ['a\r\nb']]) await refuses({ groups });
      await refuses({ sub: 'system:serviceaccount:kube-system:default' });
      await refuses({ sub: 'skein:kubelet-client' });
    });
  });

  describe('the configuration', () => {
    it('is refused when invalid, and the old one stays', async () => {
      const issuer = { url: provider.url, audiences: ['skein'] };
      const cases: [object, RegExp][] = [
        [{ issuer: { ...issuer, url: 'http://127.0.0.1' } }, /jwt\[0\]\.issuer\.url: .*scheme must be https/],
        [{ issuer: { ...issuer, audiences: ['a', 'b'] } }, /must be MatchAny/],
        [{ issuer: { ...issuer, audiences: ['other'] } }, /login\.yaml\]\.clientID/],
        [{ issuer: { ...issuer, certificateAuthority: 'x' } }, /valid certificates/],
        [{ claimValidationRule: [] }, /claimValidationRule/],
        [{ claimMappings: { username: { claim: 'sub' } } }, /prefix is required/],
        [{ claimMappings: { username: { claim: 'sub', prefix: 'system:' } } }, /must not begin with system:/],
        [{ claimMappings: { username: { expression: 'claims.email' } } }, /email_verified must be used/],
        [{ userValidationRules: [{ expression: 'user.nope' }] }, /undefined field 'nope'/],
      ];
      for (const [change, message] of cases) await assert.rejects(configure(change), { code: 422, message });
      await assert.rejects(configure({}, { anonymous: { enabled: false } }), { code: 422, message: /anonymous/ });
      await assert.rejects(
        cluster.client.update(CONFIGMAPS, { ...configMap(provider), data: { 'config.yaml': '{' } }),
        { code: 422 },
      );
      assert.equal((await whoIs(await provider.token()))?.username, ALICE);
    });

    it('and the stored keys are for cluster administrators only', async () => {
      await grant('admins', 'oidc:admins', [
        { apiGroups: ['*'], resources: ['*'], verbs: ['*'] },
        { nonResourceURLs: ['*'], verbs: ['*'] },
      ]);
      const [developer, admin] = [await provider.token(), await provider.token({ groups: 'admins' })];
      const maps = '/api/v1/namespaces/kube-system/configmaps';
      const create = (name: string) =>
        call(developer, { method: 'POST', path: maps, body: JSON.stringify({ metadata: { name } }) });
      const put = { method: 'PUT', path: `${maps}/${NAME}`, body: JSON.stringify(configMap(provider)) };
      const refusal = { code: 403, message: /cluster-admin/ };
      await create('other');
      await assert.rejects(create(`${NAME}-keys`), refusal);
      await assert.rejects(call(developer, put), refusal);
      await assert.rejects(call(developer, { method: 'DELETE', path: put.path }), refusal);
      await call(admin, put);
    });
  });

  it("follows the provider's keys, and keeps them for every peer while it is away", async () => {
    const own = await IdentityProvider.start();
    const clock = new ManualClock(systemClock.nowMs());
    const maps = new Map([[NAME, configMap(own)]]);
    const configMaps = {
      get: (name: string) => maps.get(name),
      write: (map: ConfigMap) => Promise.resolve(maps.set(map.metadata.name ?? '', map)),
    };
    const peer = () => new Oidc({ clock, log: silentLogger, configMaps }, ['api']);
    const nameAt = async (oidc: Oidc, token: string) => (await oidc.authenticate(token))?.user.name;
    try {
      const [first, old] = [peer(), await own.token()];
      assert.equal(await nameAt(first, old), ALICE);
      assert.equal(await first.authenticate(old, ['another audience']), undefined);
      own.rotateKey();
      const rotated = await own.token();
      await assert.rejects(nameAt(first, rotated), /verify token/);
      assert.equal(own.keyFetches, 1, 'an unknown key does not cause a fetch for every request');
      await clock.advance(10_000);
      assert.equal(await nameAt(first, rotated), ALICE);
      await assert.rejects(nameAt(first, old), /verify token/);

      own.isUp = false;
      await clock.advance(20 * 60_000);
      assert.equal(await nameAt(first, rotated), ALICE);
      assert.equal(await nameAt(peer(), rotated), ALICE);
      maps.set(NAME, { ...configMap(own), data: { 'config.yaml': 'stored: [by an older release' } });
      assert.equal(await nameAt(first, rotated), ALICE);
      maps.delete(NAME);
      assert.equal(await nameAt(first, rotated), undefined);
    } finally {
      own.stop();
    }
  });

  describe('skein login', () => {
    const env = () => ({ PATH: `${home}:/usr/bin:/bin`, HOME: home, KUBECONFIG: join(home, 'config') });
    const cache = () => join(home, '.cache/skein/login');
    const kubectl = (...args: string[]) => cluster.kubectl(KUBECTLS.at(-1)?.path ?? '', args, '', env());
    const session = async () => {
      const [file = ''] = await readdir(cache());
      return JSON.parse(await readFile(join(cache(), file), 'utf8')) as { refreshToken: string };
    };

    /** Visits the address that the command prints. */
    async function skein(...args: string[]): Promise<{ code: number; out: string }> {
      const { run } = await import('../../../src/cli/program.js');
      let out = '';
      const visits: Promise<void>[] = [];
      const write = (text: string) => {
        const address = /^ {2}(https:\S+)$/m.exec(text)?.[1];
        if (address) visits.push(provider.visit(address));
        out += text;
        return true;
      };
      const sink = { write, once: () => undefined };
      const context = {
        stdin: Readable.from([]),
        stdout: sink,
        stderr: sink,
        env: env(),
        homeDir: home,
        clock: systemClock,
      };
      const code = await run(args, context);
      await Promise.all(visits);
      return { code, out };
    }
    const logIn = async (...more: string[]) => {
      const { code, out } = await skein('login', cluster.url, '--certificate-authority', join(home, 'ca.crt'), ...more);
      assert.equal(code, 0, out);
      assert.match(out, /Signed in as oidc:alice@example.com\./);
      return out;
    };

    before(async () => {
      const program = commandLine(MAIN).map((word) => `'${word}'`);
      const script = `#!/bin/sh\nexec ${program.join(' ')} "$@"\n`;
      await writeFile(join(home, 'skein'), script, { mode: 0o755 });
    });

    it('signs in by the code flow, and kubectl refreshes the token once for parallel calls', async () => {
      provider.idTokenSeconds = 20;
      assert.match(await logIn('--flow', 'browser'), /code_challenge_method=S256/);
      const [file = ''] = await readdir(cache());
      assert.equal((await stat(cache())).mode & 0o777, 0o700);
      assert.equal((await stat(join(cache(), file))).mode & 0o777, 0o600);
      provider.idTokenSeconds = 3600;
      const before = provider.refreshes;
      const results = await Promise.all([
        kubectl('get', 'ns', 'default', '-o', 'name'),
        kubectl('get', 'ns', 'default', '-o', 'name'),
      ]);
      for (const { stdout, stderr } of results) assert.equal(stdout, 'namespace/default\n', stderr);
      assert.equal(provider.refreshes, before + 1);
    });

    it("uses the device flow without a browser, serves skein's own commands, and signs out", async () => {
      assert.match(await logIn(), /confirm the code \w{4}-\w{4}/);
      assert.match((await skein('get', 'namespaces')).out, /^default /m);
      const { refreshToken } = await session();
      assert.match((await skein('login', '--logout')).out, /^Signed out/);
      const refresh = { method: 'POST', path: '/skein/v1/login/token', body: JSON.stringify({ refreshToken }) };
      await assert.rejects(call(undefined, refresh), { code: 401, message: /invalid_grant/ });
      assert.match((await kubectl('get', '--raw', '/api')).stderr, /not signed in.*run `skein login`/);
    });

    it('proves its key in the device flow, and takes the address under the name that Google gives it', async () => {
      provider.hasDeviceQuirks = true;
      assert.match(
        await logIn('--flow', 'device').finally(() => (provider.hasDeviceQuirks = false)),
        /confirm the code/,
      );
    });

    it("does not overwrite another credential's entry", async () => {
      const file = join(home, 'other');
      await writeFile(file, 'users: [{name: admin, user: {token: t}}]');
      const { code, out } = await skein('login', cluster.url, '--kubeconfig', file, '--context', 'admin');
      assert.equal(code, 1);
      assert.match(out, /already has "admin"/);
    });
  });

  it('signs in to the dashboard, which renews its token', async function () {
    const program = chromiumProgram();
    if (program === undefined) return this.skip();
    await promisify(execFile)(process.execPath, [join(ROOT, 'scripts/build-ui.mjs'), join(home, 'ui')]);
    const browser = await Browser.open(program);
    try {
      const { page } = await browser.page();
      const stored = async () => String(await page.evaluate(`sessionStorage.getItem('skein.token')`));
      await page.goto(`${dashboardUrl()}#/objects`);
      await page.getByRole('button', { name: /^Continue with 127\.0\.0\.1/ }).click();
      await page.getByRole('navigation').first().waitFor();
      assert.equal(page.url(), `${dashboardUrl()}#/objects`);
      const before = provider.refreshes;
      await page.evaluate(`sessionStorage.setItem('skein.token', 'expired')`);
      await page.reload();
      while ((await stored()) === 'expired') await systemClock.sleep(20);
      assert.equal(provider.refreshes, before + 1);
      assert.equal((await whoIs(await stored()))?.username, ALICE);
      // A renewal is no new session, which would forget the user's work.
      provider.idTokenSeconds = 5;
      await page.evaluate(`sessionStorage.setItem('skein.token', 'expired'); location.hash = '#/apply'`);
      await page.reload();
      await page.getByLabel('Manifest').fill('half written');
      const short = await stored();
      while ((await stored()) === short) await systemClock.sleep(20);
      assert.equal(await page.getByLabel('Manifest').inputValue(), 'half written');
      await page.getByRole('button', { name: 'Sign out' }).click();
      await page.getByRole('button', { name: /^Continue with/ }).waitFor();
      assert.equal(await page.evaluate(`sessionStorage.getItem('skein.refresh-token')`), null);
    } finally {
      await browser.close();
    }
  });
});
