/** Alerts of three real agents, to a real mail server, the real ntfy and a webhook, all on loopback. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { must, run } from '../e2e/harness/command.js';
import { localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { dump } from '../e2e/harness/report.js';
import { summaryOf, webhookServer, type WebhookServer } from '../support/alert-servers.js';
import { eventually } from '../support/eventually.js';
import { freePorts } from '../support/ports.js';

const TOOLS = process.env['SKEIN_ALERT_TOOLS'] ?? assert.fail('run this with scripts/release-check alerts');
const SECRET = 's3cr3t';
const PASSWORD = `${SECRET}/p@ss`;
const PROMISED_MS = 90_000;

interface Mail {
  readonly to: readonly string[];
  readonly subject: string;
  readonly text: string;
}

describe('alerts of real agents', function () {
  this.timeout(240_000);
  this.bail(true);
  const servers: ChildProcess[] = [];
  const mails = { plain: [] as Mail[], starttls: [] as Mail[], tls: [] as Mail[] };
  const mailHosts = { plain: '', starttls: '', tls: '' };
  let [home, ntfy, caFile] = ['', '', ''];
  let agents: LocalAgent[] = [];
  let hook: WebhookServer;
  let [sender, other] = agents as [LocalAgent, LocalAgent];

  function skein(words: readonly string[], input = '') {
    const [program, ...args] = commandLine(MAIN, ...words, '--data-dir', other.dataDir);
    return run(program, args, { input });
  }
  async function add(name: string, type: string, url: string, ...flags: string[]): Promise<void> {
    const { code, stderr } = await skein(['alerts', 'add', name, '--type', type, ...flags], `${url}\n`);
    assert.equal(code, 0, stderr);
  }
  const addMail = (name: string, url: string, ...flags: string[]) =>
    add(name, 'smtp', url, '--from', 'skein@example.org', '--to', 'ops@example.org', ...flags);
  const login = (password: string) => `skein:${encodeURIComponent(password)}`;
  const published = async () =>
    (await (await fetch(`${ntfy}/${SECRET}/json?poll=1`)).text())
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line) as { title: string; message: string });

  async function startMailServer(mode: keyof typeof mails, port: number): Promise<void> {
    const args = ['scripts/release-check.d/smtp-server.py', `${port}`, mode, caFile, join(home, 'key.pem'), PASSWORD];
    const server = spawn(join(TOOLS, 'python'), args, { stdio: ['ignore', 'pipe', 'ignore'] });
    servers.push(server);
    createInterface({ input: server.stdout }).on('line', (line) => {
      if (line === 'ready') mailHosts[mode] = `127.0.0.1:${port}`;
      else mails[mode].push(JSON.parse(line) as Mail);
    });
    await eventually(`the mail server (${mode})`, 30_000, () => mailHosts[mode]);
  }

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-alerts-'));
    caFile = join(home, 'ca.pem');
    const subject = ['-subj', '/CN=mail', '-addext', 'subjectAltName=IP:127.0.0.1', '-days', '1', '-nodes'];
    const files = ['-keyout', join(home, 'key.pem'), '-out', caFile];
    await must('openssl', ['req', '-x509', '-newkey', 'rsa:2048', ...subject, ...files]);
    const [plain = 0, starttls = 0, tls = 0, ntfyPort = 0] = await freePorts(4);
    ntfy = `http://127.0.0.1:${ntfyPort}`;
    servers.push(spawn(join(TOOLS, 'ntfy'), ['serve', '--listen-http', `127.0.0.1:${ntfyPort}`], { stdio: 'ignore' }));
    hook = await webhookServer((response, { path }) => (path.startsWith('/silent') ? undefined : response.end()));
    agents = await localAgents(3, home);
    await Promise.all([
      startMailServer('plain', plain),
      startMailServer('starttls', starttls),
      startMailServer('tls', tls),
      eventually('ntfy', 30_000, async () => (await fetch(`${ntfy}/v1/health`)).ok),
      startTogether(MAIN, agents),
    ]);
    const statuses = await Promise.all(agents.map((agent) => agent.status()));
    const at = statuses.findIndex(({ self, view }) => view.roles.controllers.holder === self.id);
    [sender, other] = [agents[at], agents[(at + 1) % 3]] as [LocalAgent, LocalAgent];
  });

  after(async function () {
    const failed = this.test?.parent?.tests.some((test) => test.isFailed());
    if (failed) for (const agent of agents) dump(`--- ${agent.name}\n${await agent.lastLines(30)}`);
    await Promise.all(agents.map((agent) => agent.kill()));
    for (const server of servers) server.kill();
    await hook.close();
    await rm(home, { recursive: true, force: true });
  });

  it('explains why a mail server does not take the test', async () => {
    const { plain, starttls } = mailHosts;
    await addMail('password', `smtp://${login(`${SECRET}-wrong`)}@${starttls}`, '--ca-file', caFile);
    await addMail('no-tls', `smtp://${login(PASSWORD)}@${plain}`, '--ca-file', caFile);
    await addMail('untrusted', `smtps://${login(PASSWORD)}@${mailHosts.tls}`);
    await addMail('partial', `smtp://${plain}`, '--to', 'nobody@example.org');
    const { code, stdout } = await skein(['alerts', 'test']);
    assert.equal(code, 1);
    assert.match(stdout, /password +smtp +fails: the login was refused \(EAUTH, SMTP 535\)/);
    assert.match(stdout, /no-tls +smtp +fails: the server offers no working STARTTLS/);
    assert.match(stdout, /untrusted +smtp +fails: .*TLS handshake/);
    assert.match(stdout, /partial +smtp +fails: it refused 1 of 2 recipients/);
    assert.deepEqual([mails.plain.length, mails.starttls.length, mails.tls.length], [1, 0, 0]);
    for (const name of ['password', 'no-tls', 'untrusted', 'partial'])
      await other.skein(MAIN, 'alerts', 'remove', name);
  });

  it('sends a test to each type of receiver', async () => {
    await add('hook', 'webhook', `${hook.url}/${SECRET}`);
    await add('beat', 'heartbeat', `${hook.url}/beat`);
    await add('phone', 'ntfy', `${ntfy}/${SECRET}`, '--cluster-name', 'prod');
    await addMail('mail', `smtp://${login(PASSWORD)}@${mailHosts.starttls}`, '--ca-file', caFile);
    await addMail('mail-tls', `smtps://${login(PASSWORD)}@${mailHosts.tls}`, '--ca-file', caFile);
    const { code, stdout } = await skein(['alerts', 'test']);
    assert.equal(code, 0, stdout);
    assert.deepEqual(hook.notifications(`/${SECRET}`).map(summaryOf), [['firing Test']]);
    assert.equal((await published())[0]?.title, '[prod] NOTICE: This is a test of the alerts');
    await eventually('the mails', 10_000, () => mails.starttls.length === 1 && mails.tls.length === 1);
  });

  it('reports the death of the peer that sends alerts in time, beside a receiver that never answers', async () => {
    await add('silent', 'slack', `${hook.url}/silent/${SECRET}`);
    await sender.kill();
    const arrived = () => mails.starttls.length === 2 && hook.notifications(`/${SECRET}`).length === 2;
    const { tookMs } = await eventually('the message', PROMISED_MS, arrived);
    dump(`the message arrived after ${tookMs} ms:\n${mails.starttls[1]?.text}`);
    assert.ok(tookMs <= PROMISED_MS);
    const subject = `FIRING: Node ${sender.name} does not answer`;
    assert.equal(mails.starttls[1]?.subject, `[skein] ${subject}`);
    assert.match(mails.starttls[1]?.text ?? '', /Cause: The machine is off.*\nFix: Bring it back/s);
    await eventually('ntfy', 10_000, async () => (await published())[1]?.title === `[prod] ${subject}`);
    assert.ok(hook.requests.filter(({ path }) => path === '/beat').length >= 3, 'the heartbeat continues');
  });

  it('shows the receiver that fails, and no secret anywhere', async () => {
    const { value: status } = await eventually('the warning', 60_000, async () => {
      const text = JSON.stringify(await other.status());
      return text.includes('alert receiver silent fails: it did not answer in 15 s') && text;
    });
    const list = await other.skein(MAIN, 'alerts', 'list');
    assert.match(list, new RegExp(`critical +Node ${sender.name} does not answer`));
    const objects = await other.skein(MAIN, 'get', 'configmaps', '-n', 'kube-system', '-o', 'yaml');
    for (const text of [status, list, objects, ...(await Promise.all(agents.map((agent) => agent.log)))])
      assert.ok(!text.includes(SECRET));
  });

  it('lets nobody but an administrator see or test the receivers', async () => {
    const as = ['--kubeconfig', other.kubeconfig, '--as', 'tenant'];
    await assert.rejects(must('kubectl', [...as, 'get', '--raw', '/skein/v1/alerts']), /Forbidden/);
    const test = [...as, 'create', '--raw', '/skein/v1/alerts/test', '-f', '/dev/null'];
    await assert.rejects(must('kubectl', test), /Forbidden/);
  });

  it('reports its return, in a second message', async () => {
    await sender.start(MAIN);
    await eventually('the end', 150_000, () => hook.notifications(`/${SECRET}`).length > 2);
    assert.deepEqual(hook.notifications(`/${SECRET}`).slice(1).map(summaryOf), [
      [`firing NodeDown ${sender.name}`],
      [`resolved NodeDown ${sender.name}`],
    ]);
  });
});
