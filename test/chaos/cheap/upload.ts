/** A pod that stores one large file in a claim of its own. */
import type { Cluster } from '../../e2e/harness/cluster.js';
import { eventually } from '../../support/eventually.js';

const UPLOAD_MB = 900;

function uploadOn(node: string): string {
  const metadata = { name: 'upload' };
  const script = `dd if=/dev/zero of=/data/file bs=1000000 count=${UPLOAD_MB} conv=fsync && [ $(stat -c %s /data/file) = ${UPLOAD_MB}000000 ]`;
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata,
    spec: {
      storageClassName: 'skein-local',
      accessModes: ['ReadWriteOnce'],
      resources: { requests: { storage: '1Gi' } },
    },
  };
  const container = {
    name: 'upload',
    image: 'busybox:skein',
    command: ['sh', '-c', script],
    volumeMounts: [{ name: 'data', mountPath: '/data' }],
  };
  const spec = {
    nodeSelector: { 'kubernetes.io/hostname': node },
    restartPolicy: 'Never',
    containers: [container],
    volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'upload' } }],
  };
  return [claim, { apiVersion: 'v1', kind: 'Pod', metadata, spec }].map((one) => JSON.stringify(one)).join('\n---\n');
}

/** Resolves with whether the whole file was stored. The pod and its claim are deleted afterwards. */
export async function upload(cluster: Cluster, at: number, node: string, limitMs: number): Promise<boolean> {
  const api = await cluster.api(at);
  await api.applyYaml(uploadOn(node));
  const phaseAtEnd = async () => {
    const { status } = await api.get('/api/v1/namespaces/default/pods/upload');
    return ['Succeeded', 'Failed'].includes(status.phase) && status.phase;
  };
  const { value: phase } = await eventually('the upload ends', limitMs, phaseAtEnd, { pollMs: 1_000 });
  await cluster.kubectlMust(at, ['delete', '--wait=false', 'pod/upload', 'pvc/upload']);
  return phase === 'Succeeded';
}
