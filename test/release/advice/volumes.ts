/**
 * Disks of a replicated volume that rot, fill or go back in time. The pod runs on h2, whose pool is a sparse
 * file on a small ext3. The copy is on h1, whose pool is a small btrfs.
 */
import { rot } from '../../support/rot.js';
import {
  app,
  claim,
  inTurn,
  MOUNT,
  on,
  ON_CLAIM,
  restart,
  script,
  switchOff,
  switchOn,
  type Act,
  type Suite,
} from './case.js';

const VOLUMES = '"${SKEIN_DATA_DIR:?}/volumes"';
const disk = (type: string, place: string) =>
  `truncate -s 700M ${type}.img; mkfs.${type} -q ${type}.img; mkdir -p ${place}; mount -o loop ${type}.img ${place}`;

const MARKER = 'the first row';
const WRITER = { ...MOUNT, ...script('while :; do date >>/data/log; sync /data/log; sleep 2; done') };

const inPod =
  (text: string): Act =>
  (site) =>
    site.until('the pod', () => site.shell(`kubectl exec app-0 -- sh -ec '${text}'; echo done`));

/** Writes a file, and waits until the copy has it. */
const write = (name: string) =>
  inTurn(inPod(`(echo ${MARKER}; seq 9999) >/data/${name}; sync /data/${name}`), (site) =>
    site.until('the copy', () => site.shell(`find ${VOLUMES}/btrfs -name ${name} -size +40k`)),
  );
const has = (name: string) => inPod(`grep "${MARKER}" /data/${name}`);

/** Changes the disk of h2 while that machine is off. */
const whileOff = (text: string, meanwhile: Act = 'true') =>
  inTurn(
    switchOff(2),
    meanwhile,
    on(
      2,
      `findmnt -rno TARGET -t btrfs | grep "^\${SKEIN_DATA_DIR:?}/" | sort -r | xargs -r umount
      while [ -n "$(losetup --associated ${VOLUMES}/pool.img)" ]; do sleep 0.2; done; ${text}`,
    ),
    switchOn(2),
  );
const SAVE = `fsfreeze --freeze ${VOLUMES}/btrfs; trap 'fsfreeze --unfreeze ${VOLUMES}/btrfs' EXIT; cp ${VOLUMES}/pool.img saved.img`;
/** The Lease records the newest snapshot when the pod stops. */
const goBack = (name: string, meanwhile?: Act) =>
  inTurn(
    on(2, SAVE),
    write(name),
    `kubectl scale statefulset app --replicas 0
    until [ -z "$(command kubectl -n kube-system get lease "volume-$(kubectl get pvc app -o jsonpath='{.spec.volumeName}')" -o jsonpath='{.spec.holderIdentity}')" ]; do sleep 2; done`,
    whileOff(`cp saved.img ${VOLUMES}/pool.img`, meanwhile),
  );
const START = 'kubectl scale statefulset app --replicas 1';

/** Runs the command that the claim's Event gives. */
const GIVE_UP = `eval "$(printed 'kubectl -n default describe' | grep -o 'kubectl -n kube-system annotate[^"]*' | tail -1)"`;
const DISMISS = "printed 'kubectl -n default delete event'";

/** The repair reads the damaged copy. That raises the error counters, which the node reports at its next check. */
const errorsReported: Act = (site) =>
  site.until('the report of all errors', () =>
    site.shell(`errors=$(btrfs device stats ${VOLUMES}/btrfs | awk '{ sum += $NF } END { print sum }')
      grep -iE "errors.:$errors[,}]" ${VOLUMES}/scrub.json`),
  );

export const volumes: Suite = {
  hosts: 2,
  prepare: inTurn(disk('btrfs', `${VOLUMES}/btrfs`), on(2, disk('ext3', VOLUMES))),
  cases: [
    {
      when: 'a bit flips in the copy of a volume',
      provoke: inTurn(
        `kubectl cordon h1\n${claim('skein-async')}${app(WRITER, ON_CLAIM, {}, 'StatefulSet')}
        kubectl rollout status statefulset/app; kubectl uncordon h1`,
        write('rows'),
        `sync -f ${VOLUMES}/btrfs`,
        ({ folder }) => rot(`${folder}/btrfs.img`, MARKER),
        `! btrfs scrub start -B -r ${VOLUMES}/btrfs`,
      ),
      expect: {
        VolumePoolErrors: [/h1.*checksum errors/, /Check its disk.*dismiss/],
        VolumeCopyDamaged: [/copy on node h1 has unreadable data/, /Check the disk.*dismiss/],
        DataSetAside: [/default\/app/, /dismiss/],
      },
      fix: inTurn(write('repaired'), errorsReported, DISMISS),
    },
    {
      when: 'a pool is full while its trash has data',
      provoke: `for size in 64M 4M; do while fallocate -l $size ${VOLUMES}/btrfs/ballast-$((++n)); do :; done; done`,
      expect: { TrashAtRisk: [/default\/app will be erased.*full volume pool/, /Free space in its volume pool/] },
      // The entry is the damaged copy, which the next scrub would report again.
      fix: `rm ${VOLUMES}/btrfs/ballast-*; skein volume trash purge -y "$(printed skein | grep -o '^h1/[^ ]*')"; ${DISMISS}`,
    },
    {
      when: 'a disk goes back in time',
      provoke: goBack('second'),
      expect: { VolumeRolledBack: [/on node h2 is older.*replaced by the copy on node h1/, /Check its data/] },
      // The old data is set aside, with a notice, if the disk was saved between a write and its snapshot.
      fix: inTurn(
        `kubectl cordon h1; ${START}`,
        has('second'),
        `kubectl uncordon h1; ${DISMISS}; kubectl delete event --field-selector reason=VolumeSetAside`,
      ),
    },
    {
      when: 'a disk goes back in time, and the newer copy is lost',
      provoke: goBack(
        'third',
        inTurn(
          `find ${VOLUMES}/btrfs/{copies,snapshots,volumes} -mindepth 1 -maxdepth 1 -inum 256 -exec btrfs subvolume delete {} +`,
          restart(1),
        ),
      ),
      expect: {
        VolumeDataOutdated: [
          /on node h2 is older.*No ready node has the newer data/,
          /Do what the claim's last Event says/,
        ],
      },
      fix: inTurn(`${GIVE_UP}; kubectl cordon h1; ${START}`, has('second'), 'kubectl uncordon h1', DISMISS),
    },
    {
      when: "a machine's disk is replaced by an empty one",
      provoke: inTurn(write('fourth'), whileOff(`rm ${VOLUMES}/pool.img`)),
      expect: {
        VolumeDataMissing: [/h2 had volume .* last, but its data is not there/, /Do what the claim's last Event says/],
      },
      fix: inTurn(`${GIVE_UP}; kubectl delete pod app-0`, has('fourth'), DISMISS),
    },
    {
      when: 'the disk below a sparse pool is full',
      provoke: inTurn(
        (site) => site.until('a copy on h2', () => site.shell(`find ${VOLUMES}/btrfs -name fourth`, 2)),
        'kubectl cordon h1; kubectl delete pod app-0',
        write('fifth'),
        'kubectl uncordon h1',
        on(2, `! dd if=/dev/zero of=${VOLUMES}/ballast bs=1M`),
        // The pool fails when it needs a block for its own structures that the file does not have yet.
        on(2, `cd ${VOLUMES}/btrfs; while mkdir $((++n)) && touch $n/{1..2000}; do sync -f . || :; done 2>/dev/null`),
      ),
      expect: {
        VolumePoolReadOnly: [/h2 has a read-only volume pool.*has 0 MiB free/, /Free space on its disk/],
        VolumePoolFailed: [/pool of node h2 is read-only.*copy on h1/, /Check the disk/],
        VolumeFailedOver: [/default\/app.*h2 keeps those writes in its volume trash/, /last writes/],
      },
      fix: inTurn(
        has('fifth'),
        on(2, `rm ${VOLUMES}/ballast`),
        write('sixth'),
        (site) => site.until('a copy on h2', () => site.shell(`find ${VOLUMES}/btrfs -name sixth`, 2)),
        `${DISMISS}; kubectl delete event --field-selector reason=VolumeSetAside`,
      ),
    },
  ],
};
