/** The projects of a sequence under one engine: carries out steps, and observes them as their containers do. */
import assert from 'node:assert/strict';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { run } from '../../harness/command.js';
import type { Engine, Instance } from '../engines.js';
import type { Facts } from '../scenario.js';
import type { Sequence, Step } from './generate.js';

const LOOK = `set -e; test -s /tmp/index.html
echo run=$(cat /tmp/run); echo conf=$(cat /tmp/conf); echo revision=$REV; echo groups=$(id -G)
echo addresses=$(ip -4 -o addr | awk '$2 != "lo" { sub("/.*", "", $4); print $4 }')
for d in /data/*; do [ ! -d $d ] || echo $d=$(ls $d); done`;
const ASK = 'for t; do echo $t=$(timeout 2 wget -qO- http://$t/ 2>/dev/null) & done; wait';
const MARK = 'for d in /data/*; do [ ! -d $d ] || touch $d/$1 || exit; done';

const pairsOf = (text: string): Facts =>
  Object.fromEntries([...text.matchAll(/^([^=\n]+)=(.+)$/gm)].map(([, key, value]) => [key, value]));

async function shell(instance: Instance, script: string, ...args: string[]): Promise<Facts> {
  const { code, stdout, stderr } = await instance.exec('sh', '-c', script, 'sh', ...args);
  assert.equal(code, 0, `in ${instance.service}: ${stderr}`);
  return pairsOf(stdout);
}

export interface Outcome {
  readonly hasFailed: boolean;
  readonly output: string;
}

export class Server {
  private readonly root: string;
  /** What had been started before this round, and what has been seen since. */
  private before = { starts: new Set<string>(), jobs: 0 };
  private seen = this.before;
  private readonly lastDown = new Map<string, number>();

  constructor(
    private readonly engine: Engine,
    private readonly sequence: Sequence,
  ) {
    this.root = join(engine.lab.dataDir(engine.host), '..', sequence.network);
  }

  /** Leaves a file with the round's number in every volume first. */
  async play(round: readonly Step[], index: number): Promise<Outcome[]> {
    this.before = this.seen;
    await Promise.all((await this.running()).map((one) => shell(one, MARK, `${index}-${one.project}-${one.service}`)));
    return Promise.all(round.map((step) => this.take(step, index)));
  }

  private async take({ project, directory, files, commands }: Step, index: number): Promise<Outcome> {
    for (const [path, text] of Object.entries(files)) {
      await mkdir(dirname(join(this.root, path)), { recursive: true });
      await writeFile(join(this.root, path), text);
    }
    const results = [];
    for (const command of commands) results.push(await this.type(project, directory, command));
    if (commands[0]?.startsWith('down')) this.lastDown.set(project, index);
    return {
      hasFailed: results.some(({ code }) => code !== 0),
      output: results.map(({ stdout, stderr }) => stdout + stderr).join(''),
    };
  }

  async clear(): Promise<void> {
    await Promise.all(this.sequence.projects.map((name) => this.type(name, name, 'down -v --remove-orphans')));
  }

  /** Rejects while a container starts or stops. */
  async observe(): Promise<Facts> {
    const running = await this.running();
    const looks = await Promise.all(running.map((one) => shell(one, LOOK)));
    const names = [...new Set(running.map(({ service }) => service))];
    const sockets = looks
      .flatMap(({ addresses }) => addresses?.split(' ') ?? [])
      .flatMap((ip) => [`${ip}:80`, `${ip}:81`]);
    const [facts, ...answers] = await Promise.all([
      this.published(),
      ...running.map((one) => shell(one, ASK, ...names, ...sockets)),
    ]);
    for (const [index, { project, service }] of running.entries()) {
      const who = `${project}/${service}`;
      const { run: start = '', addresses: _, '/data/anonymous': anonymous, ...rest } = looks[index]!;
      assert.equal(facts[`${who} started`], undefined, `${who} runs twice`);
      facts[`${who} started`] = this.before.starts.has(start) ? 'earlier' : 'now';
      for (const [key, value] of Object.entries(rest)) facts[`${who} ${key}`] = value;
      // That skein uses anonymous volumes again after `down` is a listed difference.
      const kept = anonymous
        ?.split(' ')
        .filter((file) => Number.parseInt(file, 10) > (this.lastDown.get(project) ?? -1));
      if (kept?.length) facts[`${who} /data/anonymous`] = kept.join(' ');
      for (const [target, answer] of Object.entries(answers[index]!)) {
        const port = target.split(':')[1];
        if (port === undefined) facts[`${who} asks ${target}`] = answer;
        // Everybody can reach a published port, by one address or another.
        else if (port === '80' || !facts[`outside reaches ${answer}`])
          facts[`${who} reaches ${answer}:${port}`] = 'yes';
      }
    }
    const jobs = (await readFile(join(this.root, 'outside/jobs/runs'), 'utf8').catch(() => ''))
      .split('\n')
      .slice(0, -1);
    for (const job of jobs.slice(this.before.jobs)) facts[`${job} ran`] = facts[`${job} ran`] ? 'repeatedly' : 'once';
    this.seen = { starts: new Set(looks.map((one) => one['run'] ?? '')), jobs: jobs.length };
    return facts;
  }

  private type(name: string, directory: string, command: string) {
    const place = { name, directory: join(this.root, directory), env: { OUTSIDE: join(this.root, 'outside') } };
    return this.engine.type(place, command.split(' '));
  }

  private async running() {
    const lists = this.sequence.projects.map(async (project) =>
      (await this.engine.instances(project)).map((one) => ({ ...one, project })),
    );
    const all = (await Promise.all(lists)).flat();
    const changing = all
      .filter(({ state }) => state === undefined)
      .map(({ project, service }) => `${project}/${service}`);
    assert.deepEqual(changing, [], `${changing.join()} are starting or stopping`);
    return all.filter(({ state }) => state === 'running');
  }

  private async published(): Promise<Facts> {
    const { lab, host, address } = this.engine;
    const args = (ip: string) => ['-sZ', '-m', '2', '--noproxy', '*', `http://${ip}:{${this.sequence.ports.join()}}/`];
    const [outside, localhost] = await Promise.all([
      run('curl', args(address)),
      lab.exec(host, ['curl', ...args('127.0.0.1')]),
    ]);
    const answers = Object.entries({ outside, localhost }).flatMap(([from, { stdout }]) =>
      (stdout.match(/^\w+\/\w+$/gm) ?? []).map((who) => [`${from} reaches ${who}`, 'yes']),
    );
    return Object.fromEntries(answers);
  }
}
