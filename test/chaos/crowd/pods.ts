/**
 * The pods of a crowded machine. They take orders from files in a directory in memory, and report to files there, so that neither
 * needs the network, the disk or a new process.
 */
import { parseAllDocuments } from 'yaml';
import type { Json } from '../../e2e/harness/api.js';
import type { Hog } from './hogs.js';

/** The StatefulSets that never sync, with their storage classes. */
export const WRITERS = { replicated: 'skein-async', local: 'skein-local' } as const;
export type Writer = keyof typeof WRITERS;

export const RECORD_BYTES = 16_384;

const NAP = `trap exit TERM; rm -f /dev/shm/nap; mkfifo /dev/shm/nap; exec 9<>/dev/shm/nap
nap() { read -t "$1" _ <&9; }`;

/** Appends records to the file that /crowd/case names, and notes each success with the times before and after it. */
const WRITE = `${NAP}
read life </proc/sys/kernel/random/uuid; filler=$(printf %0${RECORD_BYTES}d 0); n=0
while :; do
  nap 0.2; n=$((n + 1))
  read name </crowd/case && read before _ </proc/uptime && printf '\\n%s %s' "$life/$n" "$filler" >>"/data/$name" &&
    read after _ </proc/uptime && echo "$NODE $life/$n $before $after" >>"/crowd/$name.$WRITER.$NODE"
done 2>/dev/null`;

const field = (name: string, fieldPath: string) => ({ name, valueFrom: { fieldRef: { fieldPath } } });
const shell = (script: string) => ['sh', '-c', script];
const orders = (path: string) => ({ name: 'crowd', hostPath: { path, type: 'DirectoryOrCreate' } });

/** The pod starts on the first node, and its copy goes to the second. */
function affinity(nodes: readonly string[]) {
  const among = (values: readonly string[]) => ({
    matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values }],
  });
  return {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [among(nodes)] },
      preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference: among(nodes.slice(0, 1)) }],
    },
  };
}

export function databaseObjects(manifest: string, nodes: readonly string[], isEmulated: boolean): Json[] {
  const objects = parseAllDocuments(manifest).map((document) => document.toJS() as Json);
  const pod = objects.find(({ kind }) => kind === 'StatefulSet').spec.template.spec;
  const { port } = objects.find(({ kind }) => kind === 'Service').spec.ports[0];
  pod.affinity = affinity(nodes);
  // An emulated CPU needs longer to start a command in a container than the probe waits.
  if (isEmulated) pod.containers[0].readinessProbe = { tcpSocket: { port }, periodSeconds: 5, timeoutSeconds: 5 };
  return objects;
}

export function writerObject(name: Writer, nodes: readonly string[], directory: string): Json {
  const labels = { app: name };
  const container = {
    name: 'main',
    image: 'busybox:skein',
    command: shell(WRITE),
    env: [{ name: 'WRITER', value: name }, field('NODE', 'spec.nodeName')],
    volumeMounts: ['data', 'crowd'].map((volume) => ({ name: volume, mountPath: `/${volume}` })),
  };
  const claim = {
    storageClassName: WRITERS[name],
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: '256Mi' } },
  };
  return {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name },
    spec: {
      serviceName: name,
      selector: { matchLabels: labels },
      template: {
        metadata: { labels },
        spec: {
          affinity: affinity(name === 'local' ? nodes.slice(0, 1) : nodes),
          containers: [container],
          volumes: [orders(directory)],
        },
      },
      volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
    },
  };
}

/** It runs while /crowd/go holds its name. All of its processes end with the first. */
export function hogObject(name: string, hog: Hog, node: string, directory: string): Json {
  const script = `${NAP}
reached() { [ -s /crowd/reached ] || echo x >/crowd/reached; }
is_on() { read on </crowd/go && [ "$on" = ${name} ]; } 2>/dev/null
until is_on; do nap 0.2; done
{ ${hog.script}
} &
while [ -e /crowd/go ]; do nap 0.2; done`;
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name },
    spec: {
      nodeName: node,
      terminationGracePeriodSeconds: 1,
      containers: [
        {
          name: 'main',
          image: hog.needsOwnKernel ? 'postgres:skein' : 'busybox:skein',
          command: hog.needsOwnKernel ? ['bash', '-c', script] : shell(script),
          env: [field('NODE_ADDRESS', 'status.hostIP')],
          ...(hog.limits && { resources: { limits: hog.limits } }),
          volumeMounts: ['scratch', 'crowd'].map((volume) => ({ name: volume, mountPath: `/${volume}` })),
        },
      ],
      volumes: [{ name: 'scratch', emptyDir: {} }, orders(directory)],
    },
  };
}
