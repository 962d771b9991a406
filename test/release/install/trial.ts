/** The options of `scripts/install-trial`, its machines, and the ways to put a release on them. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { copyFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { must } from '../../e2e/harness/command.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { note } from '../../e2e/harness/report.js';
import { eventually } from '../../support/eventually.js';
import { archiveIn, RELEASE } from './release.js';
import { Shell } from './shell.js';

const option = (name: string) => process.env[`SKEIN_TRIAL_${name}`] || undefined;

export const trial = {
  debian: option('DEBIAN') ?? '12',
  by: option('BY') ?? 'archive',
  peers: Number(option('MACHINES') ?? 1),
  from: option('FROM'),
  hasWorker: option('WORKER') === '1',
};

const DIRECTORY = option('DIR') ?? '/var/tmp/skein-trial';
const VERSION: string = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')).version;
export const ARCHIVE = join(RELEASE, `skein-${VERSION}-linux-amd64.tar.gz`);
const ENVIRONMENT = ['HOME=/root', 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'];
const SLOW = { timeoutMs: 1_800_000 };

export const within = async <T>(seconds: number, what: string, probe: () => Promise<T>) =>
  (await eventually(what, seconds * 1000, probe, { pollMs: 500 })).value;

const control = (...args: (string | number)[]) =>
  must(join(ROOT, 'scripts/release-check.d/install-machines'), [trial.debian, trial.by, ...args.map(String)], SLOW);

export class Machine extends Shell {
  private firstProcess = 0;
  /** The state before the installation. */
  freshState = '';

  constructor(private readonly number: number) {
    super(
      `trial${number}`,
      (script) => ['nsenter', '-t', this.pid, '-a', 'env', '-i', ...ENVIRONMENT, 'sh', '-c', `cd; ${script}`],
      SLOW.timeoutMs,
    );
  }

  get isOn(): boolean {
    return this.firstProcess > 0;
  }

  get pid(): string {
    assert.ok(this.isOn, `${this.name} is off`);
    return String(this.firstProcess);
  }

  /** Makes the machine, up to its Docker Engine with an image. */
  async create(): Promise<void> {
    await this.boot('create');
    await within(60, 'Docker Engine answers', this.succeeds('docker version'));
    await this.must(`mkdir -p b/bin && cp "$(command -v busybox)" b/bin/ && ln -sf busybox b/bin/sh &&
      tar -C b -c . | docker import - busybox:1.36 && docker save -o image.tar busybox:1.36`);
    this.freshState = await this.state();
  }

  async powerOff(): Promise<void> {
    this.firstProcess = 0;
    await control('power-off', this.number);
  }

  /** Boots the machine, and waits until its agent is ready. */
  async powerOn(): Promise<void> {
    await this.boot('power-on');
    await within(120, `the agent of ${this.name} is ready`, this.succeeds('systemctl is-active skein'));
  }

  private async boot(command: string): Promise<void> {
    this.firstProcess = Number(await control(command, this.number));
    await within(60, `${this.name} answers`, this.succeeds('systemctl is-active basic.target'));
  }

  /** Copies a file to root's home directory, and resolves with its name there. */
  async put(file: string, name = basename(file)): Promise<string> {
    await copyFile(file, `/proc/${this.pid}/root/root/${name}`);
    return name;
  }

  /** Copies the release under another build name, with code that runs first. Resolves with the archive's name. */
  async putBuild(name: string, code?: string): Promise<string> {
    const work = await mkdtemp(join(DIRECTORY, 'build-'));
    const [tree, archive] = [join(work, 'build'), join(work, `${name}.tar.gz`)];
    try {
      await mkdir(tree);
      await must('tar', ['-xzf', ARCHIVE, '-C', tree, '--strip-components=1'], SLOW);
      await writeFile(join(tree, 'bundle/build'), `${name}\n`);
      if (code) await must('sed', ['-i', `2i ${code}`, join(tree, 'bundle/cli/main.js')]);
      await must('tar', ['-C', work, '-I', 'gzip -1', '-cf', archive, 'build'], SLOW);
      return await this.put(archive);
    } finally {
      await rm(work, { recursive: true });
    }
  }

  async install(options = ''): Promise<string> {
    return this.must(`${await this.putInstaller()} --image image.tar ${options}`);
  }

  /** Resolves with a command that takes the options of `skein install`. */
  private async putInstaller(): Promise<string> {
    switch (trial.by) {
      case 'archive': {
        const archive = await this.put(trial.from ? archiveIn(trial.from) : ARCHIVE);
        return `mkdir skein && tar -xzf ${archive} -C skein --strip-components=1 && skein/bin/skein install`;
      }
      case 'script':
        for (const file of [ARCHIVE, join(RELEASE, 'install.sh'), join(RELEASE, 'SHA256SUMS')]) await this.put(file);
        if (this.number === 1) return 'sh install.sh';
        // The others fetch it, as from a site of releases.
        return `busybox httpd -p 127.0.0.1:80 -h /root && curl -fsSL http://127.0.0.1/install.sh |
          SKEIN_URL=http://127.0.0.1 SKEIN_VERSION=${VERSION} sh -s --`;
      case 'deb':
        return `dpkg -i ${await this.put(join(RELEASE, `skein_${VERSION}_amd64.deb`))} && skein install`;
      case 'npm':
        return `npm install --global --silent /root/${await this.put(join(RELEASE, `skein-${VERSION}.tgz`))} && skein install`;
      default:
        throw new Error(`no such way to install: ${trial.by}`);
    }
  }

  /** Also removes the package. Resolves with all that `skein uninstall` printed. */
  async uninstall(): Promise<string> {
    const output = await this.must('skein uninstall --yes 2>&1');
    if (trial.by === 'deb') await this.must('dpkg --purge skein');
    if (trial.by === 'npm') await this.must('npm uninstall --global --silent skein');
    return output;
  }
}

/** Creates the machines before a suite. After it, saves their logs and removes them. */
export function useMachines(machines: readonly Machine[]): void {
  before('create the machines', async () => {
    assert.ok(existsSync(ARCHIVE), `there is no ${ARCHIVE}: run scripts/release --arch amd64`);
    await control('up');
    for (const machine of machines) await machine.create();
  });

  after('remove the machines', async () => {
    const running = machines.filter(({ isOn }) => isOn);
    try {
      for (const machine of running) {
        const file = join(DIRECTORY, `${trial.debian}-${trial.by}-${machine.name}.log`);
        const { stdout, stderr } = await machine.run('journalctl -u skein -o cat --no-pager; skein get events -A');
        await writeFile(file, stdout + stderr);
        note(`the log of ${machine.name} is in ${file}`);
      }
    } finally {
      if (option('KEEP') !== '1') await control('down');
      else
        for (const { name, pid } of running)
          note(`enter ${name} with \`nsenter -t ${pid} -a bash\`; \`kill -KILL ${pid}\` ends it`);
    }
  });
}
