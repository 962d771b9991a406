/**
 * Disks of a replicated volume that rot or fill. The pod runs on h2, whose pool is a sparse
 * file on a small ext3. The copy is on h1, whose pool is a small btrfs.
 */
import { rot } from '../../support/rot.js';
import { app, claim, inTurn, MOUNT, on, ON_CLAIM, script, type Act, type Suite } from './case.js';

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

const DISMISS = "printed 'kubectl -n default delete event'";

export const volumes: Suite = {
  hosts: 2,
  prepare: inTurn(disk('btrfs', `${VOLUMES}/btrfs`), on(2, disk('ext3', VOLUMES))),
  cases: [
    {
      when: 'a bit flips in the copy of a volume',
      provoke: inTurn(
        `kubectl cordon h1\n${claim('skein-replicated')}${app(WRITER, ON_CLAIM, {}, 'StatefulSet')}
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
      fix: inTurn(write('repaired'), DISMISS),
    },
    {
      when: 'a pool is full while its trash has data',
      provoke: `for size in 64M 4M; do while fallocate -l $size ${VOLUMES}/btrfs/ballast-$((++n)); do :; done; done`,
      expect: { TrashAtRisk: [/default\/app will be erased.*full volume pool/, /Free space in its volume pool/] },
      // The entry is the damaged copy, which the next scrub would report again.
      fix: `rm ${VOLUMES}/btrfs/ballast-*; skein volume trash purge -y "$(printed skein | grep -o '^h1/[^ ]*')"; ${DISMISS}`,
    },
  ],
};
