/**
 * Causes that a host of the lab cannot have: limits of the whole kernel, and bugs. Each is injected into a real agent at
 * its nearest port, which the case names.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { app, claim, inTurn, MOUNT, ON_CLAIM, restart, ROLLED_OUT, script, type Act, type Suite } from './case.js';
import { LONG_MS } from './shortages.js';

const INJECTORS = ['./machine-injector.mjs', '../../integration/agent/fault-injector.mjs'];

/** The agent reaches its engine through a proxy, which drops the requests for the list of images on demand. */
const inject: Act = async ({ cluster, folder, cleanUps }) => {
  const engine = cluster.lab.dockerHost(1).replace('unix://', '');
  const proxy = createServer({ allowHalfOpen: true }, (client) => {
    const server = connect({ path: engine, allowHalfOpen: true });
    const drop = () => [client, server].forEach((one) => one.destroy());
    client.on('data', (data) => data.includes('/images/json') && existsSync(`${folder}/bug-in-engine`) && drop());
    client.on('error', drop).pipe(server).on('error', drop).pipe(client);
  });
  await once(proxy.listen(`${folder}/docker.sock`), 'listening');
  cleanUps.push(() => proxy.close());
  cluster.lab.dockerHost = () => `unix://${folder}/docker.sock`;
  Object.assign(cluster.agent(1).env, {
    NODE_OPTIONS: INJECTORS.map((path) => `--import ${new URL(path, import.meta.url).href}`).join(' '),
    SKEIN_TEST_INJECTED: folder,
  });
};

/** GNU tail, which the pod borrows from the machine, opens and watches each of its files. */
const BORROWED = ['usr', 'lib', 'lib64'];
const FOLLOWER = app(
  {
    ...script(`cd /dev/shm; touch $(seq 200); /usr/bin/tail -f * &
      while :; do for n in $(seq 200); do nc $NODE 8099 </dev/null; done; sleep 60; done`),
    env: [{ name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'status.hostIP' } } }],
    volumeMounts: BORROWED.map((name) => ({ name, mountPath: `/${name}`, readOnly: true })),
  },
  { volumes: BORROWED.map((name) => ({ name, hostPath: { path: `/${name}` } })) },
);

const SCRIBBLER = script('while :; do dd if=/dev/urandom of=/data/file bs=256k count=1 conv=fsync; sleep 1; done');

export const injected: Suite = {
  hosts: 1,
  prepare: inject,
  cases: [
    {
      when: "a pod fills the kernel's tables (their sizes are injected where the agent reads /proc)",
      provoke: `serve 8099; ${FOLLOWER}${ROLLED_OUT}mkdir -p proc/sys/{fs/inotify,net/netfilter}; cd proc/sys
        echo '950 0 1000' >fs/file-nr; echo 200 | tee fs/inotify/max_user_watches >net/netfilter/nf_conntrack_max`,
      expect: {
        NodeShortOfOpenFiles: [/Pod default\/app-\S+ used the most: 2\d\d open files/, /raise `fs.file-max`/],
        NodeShortOfInotifyWatches: [/Pod default\/app-\S+ used the most: 200 inotify/, /raise `fs.inotify.max_user_w/],
        NodeShortOfConntrackEntries: [/Pod default\/app-\S+ had the most connections/, /raise `net.netfilter.nf_conn/],
      },
      // The printed settings must exist. Their real values are higher.
      fix: `sysctl $PRINTED; rm -r proc`,
    },
    {
      when: 'the eviction manager has a bug (injected where it reads /proc)',
      provoke: 'kubectl delete deployment app; unserve 8099; touch bug-in-eviction',
      expect: { NodePressureUnchecked: [/injected bug/, /read the log of its agent/] },
      fix: inTurn(
        (site) => site.shell(`grep 'node pressure.*injected bug' ${site.cluster.agent(1).logFile}`),
        'rm bug-in-eviction',
      ),
    },
    {
      when: 'a rule has a bug (injected where it lists the data directory)',
      provoke: 'touch bug-in-rule',
      expect: { RuleFailed: [/Rule peer cannot be checked. injected bug/, /a bug in skein/] },
      fix: 'rm bug-in-rule',
    },
    {
      when: 'the runtime cannot list its images (injected at its socket)',
      patienceMs: LONG_MS,
      // A running agent would go on with its last list.
      provoke: inTurn('touch bug-in-engine', restart(1)),
      expect: { NodeImageCollectionFailing: [/Cannot connect to the Docker daemon/, /Check its container runtime/] },
      fix: 'rm bug-in-engine',
    },
    {
      when: "a pod writes to an SD card all the time (the disk's name is injected where the agent reads /sys)",
      patienceMs: LONG_MS,
      provoke: `touch on-sd-card; ${claim('skein-local')}${app({ ...SCRIBBLER, ...MOUNT }, ON_CLAIM)}`,
      expect: { NodeFlashWear: [/GB a day to mmcblk0, for the claims default\/app/, /let these pods write less/] },
      fix: 'kubectl delete deployment app',
    },
    {
      when: 'a controller loops on one object (injected where its work begins)',
      // The fault may strike before the answer is sent.
      provoke: `${app()}kubectl annotate deployment app test.skein.dev/fault=deployment:loop || true`,
      expect: { WorkQuarantined: [/Deployment default\/app.* is quarantined/, /Change or delete the object/] },
      fix: `kubectl annotate deployment app test.skein.dev/fault-; ${ROLLED_OUT}`,
    },
  ],
};
