/** The real kube-apiserver with an etcd, in a temporary folder. */
import { spawn, type ChildProcess } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { json, listAt, merge, type Doc } from './documents.js';
import { connect, until, type Send, type Server } from './server.js';

/** Off by default in 1.34, the newest server at hand, and on in the version that skein serves. */
const FEATURE_GATES = [
  'ClearingNominatedNodeNameAfterBinding',
  'ContainerRestartRules',
  'DeploymentReplicaSetTerminatingReplicas',
  'DRAConsumableCapacity',
  'DRADeviceBindingConditions',
  'DRADeviceTaints',
  'DRAExtendedResource',
  'DRAPartitionableDevices',
  'EnvFiles',
  'HostnameOverride',
  'HPAConfigurableTolerance',
  'ImageVolume',
  'MutableCSINodeAllocatableCount',
  'MutatingAdmissionPolicy',
  'RelaxedServiceNameValidation',
  'ResourceHealthStatus',
  'StrictIPCIDRValidation',
  'UserNamespacesPodSecurityStandards',
];

/** Informers of admission plugins and built-in controllers have no signal to wait for. */
const SETTLE_MS = 300;

const [STABLE, BETA] = ['admissionregistration.k8s.io/v1', 'admissionregistration.k8s.io/v1beta1'];

/** Shows MutatingAdmissionPolicy, which is beta in 1.34, in the stable version that 1.36 serves. */
const promotingMutatingPolicies =
  (send: Send): Send =>
  async (method, url, body, headers) => {
    if (url === `/apis/${STABLE}` || url === `/openapi/v3/apis/${STABLE}`) {
      const [stable, beta] = [await send(method, url), await send(method, url.replace(STABLE, BETA))];
      const promoted = JSON.parse(json(beta.body).replaceAll('"v1beta1"', '"v1"')) as Doc;
      const resources = [...listAt(stable.body, 'resources'), ...listAt(promoted, 'resources')];
      return { ...stable, body: { ...merge(stable.body as Doc, promoted), resources } };
    }
    if (!url.includes('/mutatingadmissionpolic')) return send(method, url, body, headers);
    const text = body === undefined || typeof body === 'string' ? body : json(body);
    const answer = await send(method, url.replace(STABLE, BETA), text?.replaceAll(STABLE, BETA), headers);
    return { ...answer, body: JSON.parse(json(answer.body).replaceAll(BETA, STABLE)) };
  };

/** `bin` has kube-apiserver and etcd. Uses three ports from `port` on. */
export async function startKubernetes(bin: string, port: number): Promise<Server> {
  const folder = mkdtempSync(join(tmpdir(), 'differential-'));
  const at = (file: string) => join(folder, file);
  const url = (offset: number) => `http://127.0.0.1:${port + offset}`;
  const token = randomUUID();
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  writeFileSync(at('sa.key'), privateKey.export({ type: 'pkcs1', format: 'pem' }));
  writeFileSync(at('tokens'), `${token},kubernetes-admin,,system:masters\n`);
  const children: ChildProcess[] = [];
  const kill = () => children.forEach((child) => child.kill('SIGKILL'));
  process.once('exit', kill);
  function start(program: string, flags: Record<string, string | number | boolean>): void {
    if (!existsSync(join(bin, program))) throw new Error(`there is no ${program} in ${bin}`);
    const log = openSync(at(`${program}.log`), 'a');
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    children.push(spawn(join(bin, program), args, { stdio: ['ignore', log, log] }));
  }
  start('etcd', {
    'data-dir': at('etcd'),
    'unsafe-no-fsync': true,
    'listen-client-urls': url(1),
    'advertise-client-urls': url(1),
    'listen-peer-urls': url(2),
    'initial-advertise-peer-urls': url(2),
    'initial-cluster': `default=${url(2)}`,
  });
  start('kube-apiserver', {
    'etcd-servers': url(1),
    'bind-address': '127.0.0.1',
    'advertise-address': '127.0.0.1',
    'endpoint-reconciler-type': 'none',
    'secure-port': port,
    'cert-dir': at('certs'),
    'token-auth-file': at('tokens'),
    'authorization-mode': 'Node,RBAC',
    'service-account-key-file': at('sa.key'),
    'service-account-signing-key-file': at('sa.key'),
    'service-account-issuer': 'https://kubernetes.default.svc.cluster.local',
    'service-cluster-ip-range': '10.96.0.0/16',
    'allow-privileged': true,
    'default-not-ready-toleration-seconds': 5,
    'default-unreachable-toleration-seconds': 5,
    'feature-gates': FEATURE_GATES.map((gate) => `${gate}=true`).join(),
    'runtime-config': `${BETA}=true`,
  });
  const certificate = at('certs/apiserver.crt');
  const client = () => connect(port, { ca: readFileSync(certificate), token });
  await until('kube-apiserver', async () => {
    if (children.some(({ exitCode }) => exitCode !== null))
      throw new Error(`a server exited; see the logs in ${folder}`);
    return existsSync(certificate) && (await client()('GET', '/readyz')).code === 200;
  });
  return {
    send: promotingMutatingPolicies(client()),
    nowMs: () => Date.now(),
    settle: () => sleep(SETTLE_MS),
    async stop() {
      const exits = children.filter(({ exitCode }) => exitCode === null).map((child) => once(child, 'exit'));
      kill();
      await Promise.all(exits);
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
