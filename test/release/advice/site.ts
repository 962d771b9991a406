/** A user's shell on a lab of real hosts, and the course of one case. */
import assert from 'node:assert/strict';
import { PROBLEMS_PATH, type Problem } from '../../../src/api/problems/problem.js';
import { PRESSURE_CAUSES } from '../../../src/api/problems/shortages.js';
import type { BackupServer } from '../../e2e/harness/backup-servers.js';
import type { Cluster } from '../../e2e/harness/cluster.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';
import type { Act, Case } from './case.js';

export const PATIENCE_MS = 240_000;
/** How many answers in a row must have no problem. */
const QUIET_POLLS = 4;

/** The first agent finds its programs as links in `bin`, so a case can take one away from it alone. */
const FUNCTIONS = `
kubectl() { command kubectl --namespace "$NAMESPACE" "$@"; }
printed() { local lines; lines=$(grep "^$1" <<<"$PRINTED"); eval "$lines \${2:-}"; }
uninstall() { rm "bin/$1"; }
reinstall() { ln -sf "$(command -v "$1")" "bin/$1"; }
damage() {
  printf '#!/bin/sh\\ncase "$*" in %s) echo "%s is damaged" >&2; exit 1;; esac\\nexec %s "$@"\\n' "\${2:-*}" "$1" "$(command -v "$1")" >damaged
  chmod +x damaged; mv damaged "bin/$1"
}
serve() { node -e "require('http').createServer((_, answer) => answer.end()).listen($1, '0.0.0.0', () => console.log(process.pid))" >"$1.pid" 2>&1 &
  until [ -s "$1.pid" ]; do sleep 0.1; done; }
unserve() { kill "$(cat "$1.pid")"; rm "$1.pid"; }
`;

const textOf = ({ rule, title, cause, message = '' }: Problem) => `${rule}: ${title}. ${cause} ${message}`;

/** A shortage that causes a pressure is shown under that name, with its own cause and remedy. */
const isOf = ({ rule }: Problem, wanted: string) =>
  rule === wanted || PRESSURE_CAUSES.get(rule.replace('Node', ''))?.some((one) => `Node${one}` === wanted);

export class Site {
  /** These run when the hosts are gone. */
  readonly cleanUps: (() => unknown)[] = [];
  private patienceMs = PATIENCE_MS;
  private shown: readonly Problem[] = [];

  /** With `namespace`, only its problems are seen. */
  constructor(
    readonly cluster: Cluster,
    readonly folder: string,
    readonly backups: BackupServer,
    private readonly namespace?: string,
  ) {}

  async shell(script: string, host = 1): Promise<string> {
    const { dataDir, kubeconfig, address } = this.cluster.agent(host);
    const commands = this.shown.flatMap(({ remedy }) => remedy.split('`').filter((_, at) => at % 2 === 1));
    const env = {
      SKEIN_DATA_DIR: dataDir,
      KUBECONFIG: kubeconfig,
      NAMESPACE: this.namespace ?? 'default',
      ADDRESS: address,
      NETWORK: address.replace(/\.\d+$/, ''),
      PRINTED: [...new Set(commands)].join('\n'),
    };
    const whole = `cd ${this.folder}; skein() { ${commandLine(MAIN).join(' ')} "$@"; }${FUNCTIONS}${script}`;
    const result = await this.cluster.lab.exec(host, ['bash', '-ec', whole], { env, timeoutMs: PATIENCE_MS });
    assert.equal(result.code, 0, `${script}\n${result.stdout}${result.stderr}`);
    return result.stdout.trim();
  }

  act(act: Act): Promise<unknown> {
    return typeof act === 'string' ? this.shell(act) : act(this);
  }

  async restart(host: number, ...flags: string[]): Promise<void> {
    await this.cluster.agent(host).stop();
    await this.cluster.agent(host).start(...flags);
    await this.until('the agent serves', async () => (await this.cluster.api(host)).get('/api/v1/nodes'));
  }

  async until<T>(what: string, probe: () => T | Promise<T>) {
    return (await eventually(what, this.patienceMs, probe, { pollMs: 1_000 })).value;
  }

  /** Waits for these problems. Their commands are then those of `printed`. */
  async sees(expected: Case['expect']): Promise<void> {
    await this.until('the problem', async () => {
      const all = await this.problems();
      this.shown = Object.entries(expected).flatMap(([rule, [cause, remedy]]) => {
        const found = all.filter((one) => isOf(one, rule) && cause.test(textOf(one)) && remedy.test(one.remedy));
        assert.ok(
          found.length > 0,
          `${rule} is not among:\n${all.map((one) => `${textOf(one)} ${one.remedy}`).join('\n')}`,
        );
        return found;
      });
      return true;
    });
    for (const one of this.shown) console.log(`      ${textOf(one)}\n        Fix: ${one.remedy}`);
  }

  async carryOut({ provoke, expect, fix, patienceMs = PATIENCE_MS }: Case): Promise<void> {
    this.patienceMs = patienceMs;
    if (this.namespace) await this.shell(`kubectl create namespace ${this.namespace}`);
    await this.act(provoke);
    // The later cases need the fix even if the problem was not shown.
    const [seen] = await Promise.allSettled([this.sees(expect)]);
    const [fixed] = await Promise.allSettled([this.act(fix)]);
    for (const one of [seen, fixed]) if (one.status === 'rejected') throw one.reason;
    await this.seesNoProblem();
  }

  async seesNoProblem(): Promise<void> {
    let quiet = 0;
    await this.until('the end of all problems', async () => {
      const left = await this.problems();
      quiet = left.length === 0 ? quiet + 1 : 0;
      assert.ok(left.length === 0, left.map(textOf).join('\n'));
      return quiet >= QUIET_POLLS;
    });
  }

  private async problems(): Promise<Problem[]> {
    const all: Problem[] = await (await this.cluster.api(1)).list(PROBLEMS_PATH);
    return all.filter(({ about }) => about.namespace === (this.namespace ?? about.namespace));
  }
}
