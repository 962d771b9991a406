/** Backups, alerts, the store and the settings of one machine. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { LevelDisk } from '../../../src/store/level-disk.js';
import {
  app,
  apply,
  claim,
  inTurn,
  MOUNT,
  ON_CLAIM,
  restart,
  ROLLED_OUT,
  script,
  type Act,
  type Suite,
} from './case.js';

const fill = (count: number) => `head -c 150000 /dev/urandom | base64 >text
  for n in $(seq ${count}); do kubectl create configmap "large-$n" --from-file text; done`;

const flipBit: Act = async ({ cluster }) => {
  await cluster.agent(1).stop();
  const disk = new LevelDisk(join(cluster.agent(1).dataDir, 'store'));
  await disk.open();
  const key = 'o//namespaces//spare';
  const value = Uint8Array.from((await disk.get(key))!);
  value[value.length >> 1]! ^= 1;
  await disk.write([{ type: 'put', key, value }], { sync: true });
  await disk.close();
};

/** The agent's reboot command only writes a file, on which the lab restarts that host. */
const rebootFlags = (folder: string) => [
  '--reboot-command',
  `touch ${folder}/power/off`,
  '--reboot-required-file',
  `${folder}/reboot-required`,
  '--reboot-window',
  '00:00-23:59',
];

const powerCycle: Act = async (site) => {
  await site.until('the reboot command', () => existsSync(`${site.folder}/power/off`));
  await site.shell('rm -rf power reboot-required');
  await site.cluster.agent(1).kill();
  await site.cluster.lab.run('reboot', 1);
  site.cluster.closeConnections();
  await site.restart(1, ...rebootFlags(site.folder));
};

export const operations: Suite = {
  hosts: 1,
  cases: [
    {
      when: 'a node is cordoned',
      provoke: `kubectl cordon h1\n${app()}`,
      expect: { NodeCordoned: [/h1.*cordoned/, /Uncordon/], WorkloadProblem: [/cordoned/, /Uncordon/] },
      fix: `printed 'kubectl uncordon'; ${ROLLED_OUT}`,
    },
    {
      when: 'a pod writes to a single file of its machine',
      provoke: (site) =>
        site.shell(
          `${app(MOUNT, { volumes: [{ name: 'data', hostPath: { path: `${site.folder}/files`, type: 'FileOrCreate' } }] })}
          ${ROLLED_OUT}! skein backup schedule --to ${site.backups.place.url} ${site.backups.flags.join(' ')} --trial-cron never`,
        ),
      expect: {
        DataNotBackedUp: [/the path \S+\/files of default/, /go without a backup/],
        BackupProblem: [/it is not a directory/, /Then run/],
      },
      fix: "printed 'skein backup accept'; skein backup run",
    },
    {
      when: 'backups are suspended',
      provoke: `${claim('skein-local')}${app(MOUNT, ON_CLAIM)}${ROLLED_OUT}skein backup schedule --suspend`,
      expect: { BackupSuspended: [/suspended/, /--resume/] },
      fix: 'printed skein',
    },
    {
      when: "the backup server's disk is not mounted",
      provoke: 'mv server/root server/away; ! skein backup run',
      expect: { BackupProblem: [/last backup failed.*repository/, /Check the target/] },
      fix: 'mv server/away server/root; printed skein',
    },
    {
      when: 'a restore runs',
      provoke: 'skein backup restore default/app --as default/earlier --no-wait',
      expect: { RestoreUnfinished: [/is not finished/, /Wait for it/] },
      fix: "kubectl wait backuprestores --all --for jsonpath='{.status.phase}'=Completed --timeout 5m",
    },
    {
      when: 'the receiver of alerts is down',
      provoke: 'echo "http://$ADDRESS:8099/beat" | skein alerts add monitor --type heartbeat',
      expect: { AlertsUndelivered: [/monitor fails.*refused/, /skein alerts test\b/] },
      fix: 'serve 8099; printed skein',
    },
    {
      when: 'an agent is in safe mode',
      provoke: inTurn(
        'skein alerts remove monitor; unserve 8099; kubectl delete deployment app',
        restart(1, '--safe-mode'),
      ),
      expect: { SafeMode: [/peer h1 is in safe mode/, /Restart it without/] },
      fix: restart(1),
    },
    {
      when: 'the store is above its quota',
      provoke: inTurn(fill(14), restart(1, '--store-quota-megabytes', '2')),
      expect: { StoreQuotaExceeded: [/default.*configmaps/, /higher `storeQuotaMegabytes`/] },
      fix: restart(1, '--store-quota-megabytes', '8'),
    },
    {
      when: 'the store nears its quota',
      provoke: restart(1, '--store-quota-megabytes', '4'),
      expect: { StoreQuotaLow: [/default.*configmaps/, /Delete objects/] },
      fix: 'kubectl delete configmap large-{1..14}',
    },
    {
      when: 'a bit flips in the store of the only peer',
      provoke: inTurn('kubectl create namespace spare', flipBit, restart(1)),
      expect: {
        NodeStoreDamaged: [/store\.damaged-1/, /delete the directory/],
        SalvageUnconfirmed: [/was salvaged/, /Restore what is missing/],
      },
      fix: 'rm -r "${SKEIN_DATA_DIR:?}/store.damaged-1"; printed skein --yes',
    },
  ],
};

export const maintenance: Suite = {
  hosts: 1,
  cases: [
    {
      when: 'the only machine needs a reboot',
      provoke: inTurn('touch reboot-required', (site) => site.restart(1, ...rebootFlags(site.folder))),
      expect: {
        RebootPending: [/needs a reboot on h1/, /skein reboot/],
        NodeRebootBlocked: [/is waiting for/, /--allow-downtime/],
      },
      fix: inTurn("mkdir power; printed 'skein reboot --allow-downtime' '--yes --no-wait'", powerCycle),
    },
    {
      when: 'the reboot command fails',
      provoke: 'skein reboot h1 --allow-downtime --yes --no-wait',
      expect: { NodeRebootFailed: [/power\/off/, /Remove the cause/] },
      fix: inTurn("mkdir power; printed 'skein reboot' '--allow-downtime --yes --no-wait'", powerCycle),
    },
    {
      when: 'the process runtime meets a NetworkPolicy',
      provoke: inTurn(
        apply('networking.k8s.io/v1', 'NetworkPolicy', { podSelector: {} }),
        restart(1, '--runtime', 'process'),
      ),
      expect: { PodsNotIsolated: [/process runtime.*h1/, /Use Docker/] },
      fix: restart(1),
    },
    {
      when: 'an agent that was started by hand has a reboot window',
      // No reboot is asked for, and the agent finds no systemctl.
      provoke: inTurn('rm -f bin/systemctl', (site) =>
        site.restart(1, ...rebootFlags(site.folder), '--reboot-command', 'systemctl reboot'),
      ),
      expect: { NodeRebootWindowIgnored: [/not the service.*set rebootCommand/, /Remove the cause/] },
      fix: (site) => site.restart(1, ...rebootFlags(site.folder)),
    },
    {
      when: 'an agent is killed in the middle of a shutdown',
      provoke: inTurn(
        app({}, { terminationGracePeriodSeconds: 30 }) + ROLLED_OUT,
        async (site) => {
          const agent = site.cluster.agent(1);
          const ended = agent.shutDown();
          await site.until(
            'the shutdown',
            async () => !(await site.cluster.nodeIsReady(await site.cluster.api(1), 'h1')),
          );
          await Promise.all([agent.kill(), ended]);
        },
        restart(1),
        // An agent that stops before its node is ready again keeps the record, and reports it once more.
        (site) => site.until('the return', () => site.shell('test ! -e "$SKEIN_DATA_DIR/last-shutdown"; echo gone')),
      ),
      expect: { ShutdownUnsafe: [/h1: the last shutdown was incomplete: the agent was killed/, /restart the agent/] },
      fix: restart(1),
    },
    {
      when: 'a pod floods its log',
      provoke: app(script('while :; do yes $(seq 300) | head -c 1500000; sleep 1; done')),
      expect: { NodeLogFlood: [/Pod default\/app-/, /print less/] },
      fix: app(),
    },
  ],
};
