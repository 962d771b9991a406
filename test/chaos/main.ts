/** `scripts/chaos`: arguments in, verdict out; exit code 1 when a promise was broken. See `--help`. */
import { writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { parseDuration } from '../../src/api/duration.js';
import { noHostsReason } from '../e2e/harness/lab.js';
import { CheapRun, cheapText, STAGES, type StageName } from './cheap/run.js';
import { FAULTS as SECOND_FAULTS, type Fault } from './crowd/findings.js';
import { HOGS, type Resource } from './crowd/hogs.js';
import { crowdText } from './crowd/report.js';
import { CrowdRun } from './crowd/run.js';
import { Database, ENGINES, withJournal } from './database.js';
import { lateRounds, resultText, ROUNDS, runRounds, type Round } from './federation/rounds.js';
import { BACKENDS } from './federation/shop.js';
import { PATRONI_FAULTS, type PatroniFaultName } from './patroni/faults.js';
import { PatroniRun, patroniText } from './patroni/run.js';
import { DEFAULT_LASTS_MS, FAULT_KINDS, FAULT_TEXTS, type FaultKind } from './plan.js';
import { postgres } from './postgres.js';
import { ChaosRun } from './run.js';
import { patientLimits, verdictText } from './verdict.js';

const HELP = `usage: scripts/chaos [--for 10m] [--seed N] [--hosts 3] [--faults kill,cut,…] [--lasts 3s-12s] [--patience N]
                     [--database file] [--sites] [--out FILE]
       scripts/chaos --federation [--hosts 3] [--faults power,…] [--patience N] [--database postgres] [--out FILE]
       scripts/chaos --patroni [--for 10m] [--seed N] [--faults isolate,…] [--patience N] [--strict] [--out FILE]
       scripts/chaos --cheap [--faults upload,…] [--patience N] [--out FILE]
       scripts/chaos --crowd [--resources disk,…] [--faults none,…] [--for 1m] [--patience N] [--database postgres] [--vm] [--out FILE]

Runs a real cluster on hosts of its own (scripts/lab) under faults, while clients write, watch and call a Service through every
peer, and a database commits rows on a volume with a journal; then says what was promised and not kept. Exit code 1 when that is anything.

${FAULT_KINDS.map((kind) => `  ${kind.padEnd(8)} ${FAULT_TEXTS[kind]}`).join('\n')}

  --for T        how long new faults begin (10m)
  --seed N       what happens, to whom and in which order follows from it (one by the clock)
  --hosts N      how many (3)
  --sites        host 1 is a public server, and each other host is in a home of its own, behind a NAT
  --faults LIST  only these
  --lasts A-B    how long a fault lasts, on a log scale (100ms-2m)
  --patience N   multiply the time limits, on a machine that has much else to do (1)
  --database D   file: rows appended to a file; postgres: in PostgreSQL, whose image is made once (file)
  --out FILE     the verdict as JSON too

With --federation there are two clusters of --hosts machines each, a witness and a name server. A site with a database (postgres unless
told) loses its home, must answer by name from the standby, and is moved back. One round for each of:

${Object.entries(ROUNDS)
  .map(([round, text]) => `  ${round.padEnd(8)} ${text}`)
  .join('\n')}

With --patroni, three hosts run config/examples/postgresql, and no acknowledged commit may be lost. Power cuts drop unsynced data.
synchronous_mode_strict is off unless you pass --strict, so that only Patroni's lock stops an isolated primary. Needs psql, python3,
and debootstrap for the first image. The faults:

${Object.entries(PATRONI_FAULTS)
  .map(([name, { text, seconds }]) => `  ${name.padEnd(8)} ${text} for ${seconds} s`)
  .join('\n')}

With --cheap, PostgreSQL runs on three machines with one core, a disk of 8 MB/s that is 60 % full and needs 20 ms for a flush, an
uplink of 10 Mbit/s, and unequal memory. No failover may lose more than a minute. Needs psql, nbdkit with its Python plugin, and
nbdfuse. SKEIN_E2E_CHEAP=1 gives the same machines to any test on real hosts. The stages:

${Object.entries(STAGES)
  .map(([name, text]) => `  ${name.padEnd(8)} ${text}`)
  .join('\n')}

With --crowd, one pod exhausts a resource of a small machine, beside a database (postgres unless told) and two writers that never
sync. There is one case for each of --resources and --faults, which takes about two minutes. Without a second fault the pod goes
on for --for. The run fails if two machines write one volume, or if a successful write is missing and no power cut or reported
failover explains it. Without a second fault, it also fails if the database is disturbed or \`skein status\` does not name the pod.

${Object.entries(HOGS)
  .map(([name, { text, needsOwnKernel }]) => `  ${name.padEnd(10)} ${text}${needsOwnKernel ? ' (only with --vm)' : ''}`)
  .join('\n')}

${Object.entries(SECOND_FAULTS)
  .map(([name, text]) => `  ${name.padEnd(10)} ${text}`)
  .join('\n')}

The machine is a host of the lab, whose kernel is shared, so limits of the whole kernel are left out. With --vm it is the guest
of scripts/release-check.d/vm, which gets the release in SKEIN_RELEASE; \`scripts/release-check vm\` runs that.

Needs root, Docker Engine and iptables. SKEIN_E2E_LAB names the lab it makes (chaos); logs of agents
stay where a promise was broken, or in SKEIN_E2E_LOGS.
`;

function stopWith(text: string, code: number): never {
  (code === 0 ? process.stdout : process.stderr).write(text);
  process.exit(code);
}

const { values } = parseArgs({
  options: {
    for: { type: 'string' },
    seed: { type: 'string' },
    hosts: { type: 'string', default: '3' },
    sites: { type: 'boolean', default: false },
    faults: { type: 'string' },
    lasts: { type: 'string' },
    patience: { type: 'string', default: '1' },
    database: { type: 'string' },
    federation: { type: 'boolean', default: false },
    patroni: { type: 'boolean', default: false },
    cheap: { type: 'boolean', default: false },
    crowd: { type: 'boolean', default: false },
    resources: { type: 'string' },
    vm: { type: 'boolean', default: false },
    strict: { type: 'boolean', default: false },
    out: { type: 'string' },
    help: { type: 'boolean', short: 'h', default: false },
  },
});
if (values.help) stopWith(HELP, 0);

const forMs = parseDuration(values.for ?? (values.crowd ? '1m' : '10m'));
const seed = Number(values.seed ?? Date.now() % 1_000_000);
const hosts = Number(values.hosts);
const kinds = values.faults?.split(',');
const lasts = values.lasts?.split('-').map(parseDuration);
if (forMs === undefined) stopWith(`chaos: --for is not a duration such as 10m: ${values.for}\n`, 2);
if (!Number.isInteger(seed)) stopWith('chaos: --seed must be a whole number\n', 2);
const leastHosts = values.federation ? 1 : 2;
if (!(hosts >= leastHosts && hosts <= 9)) stopWith(`chaos: --hosts must be ${leastHosts} to 9\n`, 2);
if (values.patroni && (hosts !== 3 || values.federation || values.sites || values.database || lasts))
  stopWith('chaos: --patroni cannot be combined with --hosts, --federation, --sites, --database or --lasts\n', 2);
if (values.crowd && (hosts !== 3 || values.federation || values.patroni || values.sites || lasts))
  stopWith('chaos: --crowd cannot be combined with --hosts, --federation, --patroni, --sites or --lasts\n', 2);
if (
  values.cheap &&
  (hosts !== 3 || values.federation || values.patroni || values.crowd || values.sites || values.database || lasts)
)
  stopWith('chaos: --cheap can be combined only with --faults, --patience and --out\n', 2);
if (!values.crowd && (values.vm || values.resources)) stopWith('chaos: --vm and --resources need --crowd\n', 2);
const known = Object.keys(
  values.federation
    ? ROUNDS
    : values.patroni
      ? PATRONI_FAULTS
      : values.crowd
        ? SECOND_FAULTS
        : values.cheap
          ? STAGES
          : FAULT_TEXTS,
);
const unknown = kinds?.filter((kind) => !known.includes(kind)) ?? [];
if (unknown.length > 0) stopWith(`chaos: there is no fault ${unknown.join(', ')}\n\n${HELP}`, 2);
const [least, most] = lasts ?? [DEFAULT_LASTS_MS.least, DEFAULT_LASTS_MS.most];
if (least === undefined || most === undefined || least > most) stopWith('chaos: --lasts must be such as 3s-12s\n', 2);
const patience = Number(values.patience);
if (!(patience > 0)) stopWith('chaos: --patience must be a number greater than 0\n', 2);
const engine = ENGINES[values.database ?? (values.federation || values.crowd ? 'postgres' : 'file')];
if (!engine) stopWith(`chaos: --database must be ${Object.keys(ENGINES).join(' or ')}\n`, 2);
const reason = noHostsReason();
if (reason !== undefined) stopWith(`chaos: ${reason}\n`, 2);

process.env['SKEIN_E2E_LAB'] ??= 'chaos';
const beganMs = performance.now();
const log = (text: string) => {
  const seconds = ((performance.now() - beganMs) / 1000).toFixed(1).padStart(6);
  for (const line of text.split('\n')) console.error(`${seconds}  ${line}`);
};

const interrupt = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.on(signal, () => {
    log(`${signal}: the run ends early`);
    interrupt.abort();
  });
}

if (values.federation) {
  const backend = engine === BACKENDS.file.engine ? BACKENDS.file : BACKENDS.postgres;
  const rounds = (kinds ?? known) as Round[];
  const results = await runRounds({ rounds, hosts, backend, patience, log, signal: interrupt.signal }).catch(
    (error: unknown) => stopWith(`chaos: ${error instanceof Error ? error.stack : String(error)}\n`, 1),
  );
  if (values.out !== undefined) writeFileSync(values.out, `${JSON.stringify(results)}\n`);
  const late = lateRounds(results, patience);
  stopWith(`${[...results.map(resultText), ...late].join('\n')}\n`, late.length > 0 ? 1 : 0);
}

if (values.patroni) {
  const missing = Database.reason(postgres);
  if (missing !== undefined) stopWith(`chaos: --patroni ${missing}\n`, 2);
  const faults = (kinds ?? known) as PatroniFaultName[];
  const { strict } = values;
  await conclude(new PatroniRun({ seed, forMs, faults, patience, strict, log, signal: interrupt.signal }), patroniText);
}

if (values.cheap) {
  const missing = Database.reason(postgres);
  if (missing !== undefined) stopWith(`chaos: --cheap ${missing}\n`, 2);
  const stages = (kinds ?? known) as StageName[];
  await conclude(new CheapRun({ stages, patience, log, signal: interrupt.signal }), cheapText);
}

if (values.crowd) {
  const { vm } = values;
  const missing = Database.reason(engine);
  if (missing !== undefined) stopWith(`chaos: --crowd ${missing}\n`, 2);
  if (vm && engine !== postgres) stopWith('chaos: --vm needs --database postgres, whose image has Perl\n', 2);
  const offered = (Object.keys(HOGS) as Resource[]).filter((name) => vm || !HOGS[name].needsOwnKernel);
  const resources = (values.resources?.split(',') ?? offered) as Resource[];
  if (resources.some((name) => !offered.includes(name)))
    stopWith(`chaos: --resources must be some of ${offered.join(',')}${vm ? '' : '; others need --vm'}\n`, 2);
  const cases = resources.flatMap((resource) => ((kinds ?? known) as Fault[]).map((fault) => ({ resource, fault })));
  await conclude(new CrowdRun({ cases, engine, vm, forMs, patience, log, signal: interrupt.signal }), crowdText);
}

const withoutDatabase = Database.reason(engine);
if (withoutDatabase !== undefined) log(`without the database: it ${withoutDatabase}`);
const layout = Array.from({ length: hosts }, (_, i) => `${i === 0 ? 'public' : 'nat'}:${i + 1}`).join(' ');
await conclude(
  new ChaosRun({
    seed,
    hosts,
    ...(values.sites ? { sites: layout } : {}),
    forMs,
    lastsMs: { least, most },
    limits: patientLimits(patience),
    ...(withoutDatabase === undefined ? { database: withJournal(engine) } : {}),
    log,
    signal: interrupt.signal,
    ...(kinds ? { kinds: kinds as FaultKind[] } : {}),
  }),
  verdictText,
);

interface Run<V> {
  readonly logDir: string;
  open(): Promise<void>;
  run(): Promise<V>;
  close(options: { readonly keepLogs: boolean }): Promise<void>;
}

/** Runs it, prints the verdict and exits. */
async function conclude<V extends { readonly broken: readonly string[] }>(
  run: Run<V>,
  textOf: (verdict: V) => string,
): Promise<never> {
  log(`seed ${seed}`);
  let code = 1;
  try {
    await run.open();
    const verdict = await run.run();
    if (values.out !== undefined) writeFileSync(values.out, `${JSON.stringify(verdict)}\n`);
    console.log(textOf(verdict));
    code = verdict.broken.length === 0 ? 0 : 1;
  } catch (error) {
    log(`the run failed: ${error instanceof Error ? error.stack : String(error)}`);
  } finally {
    await run.close({ keepLogs: code !== 0 });
    if (code !== 0) log(`logs of the agents: ${run.logDir}`);
  }
  process.exit(code);
}
