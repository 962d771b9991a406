/** Mistakes in the objects of one namespace. */
import { app, apply, claim, MOUNT, ON_CLAIM, podWith, ROLLED_OUT, script, type Case, type Suite } from './case.js';

/** The fix must also make the workload run. */
const mistake = (when: string, provoke: string, cause: RegExp, remedy: RegExp, fix = app()): Case => ({
  when,
  provoke,
  expect: { WorkloadProblem: [cause, remedy] },
  fix: `${fix}\n${ROLLED_OUT}`,
});

const job = (text: string) =>
  apply('batch/v1', 'Job', { backoffLimit: 0, template: { spec: podWith(script(text), { restartPolicy: 'Never' }) } });
const service = (name: string, port = 80, type = 'ClusterIP') =>
  apply('v1', 'Service', { type, selector: { app: name }, ports: [{ port }] });
const certificate = (days: number) => `openssl req -new -key key.pem -subj /CN=shop.test |
  openssl x509 -req -key key.pem -days ${days} -out cert.pem
  kubectl create secret tls app --cert cert.pem --key key.pem --dry-run=client -o yaml | kubectl apply -f -\n`;
const hungry = (memory: string) =>
  app({ ...script('dd if=/dev/zero of=/dev/null bs=40M count=1 && sleep 9999'), resources: { limits: { memory } } });
const probed = (port: number) =>
  app({ ...script('httpd -f'), readinessProbe: { tcpSocket: { port }, periodSeconds: 2 } });
const onHostPort = (replicas: number) => app({ ports: [{ containerPort: 80, hostPort: 8081 }] }, {}, { replicas });
const APART = { labelSelector: { matchLabels: { app: 'app' } }, topologyKey: 'kubernetes.io/hostname' };
const apart = (podAntiAffinity: object) =>
  app({}, { affinity: { podAntiAffinity } }, { replicas: 2, strategy: { type: 'Recreate' } });
const up = (machine: string) => `cat >compose.yaml <<END
services: {app: {image: 'busybox:skein', command: sleep 9999, restart: always, deploy: {placement: {constraints: [node.hostname == ${machine}]}}}}
END
skein up -p "$NAMESPACE"`;

export const workloads: Suite = {
  hosts: 1,
  isParallel: true,
  cases: [
    mistake(
      'an image is misspelled',
      app({ image: 'busybox:typo', imagePullPolicy: 'Never' }),
      /gave busybox:typo/,
      /Check name and tag/,
    ),
    mistake(
      'a Secret is missing',
      app({ envFrom: [{ secretRef: { name: 'keys' } }] }),
      /needs the Secret keys/,
      /Create it/,
      'kubectl create secret generic keys',
    ),
    mistake('a command is misspelled', app(script('slep 9999')), /was not found in the image/, /Check its command/),
    mistake(
      'a program crashes',
      app(script('echo no password; exit 1')),
      /exit code 1/,
      /previous log/,
      `kubectl logs deployment/app --previous | grep 'no password'\n${app()}`,
    ),
    mistake('a server exits', app(script('true')), /exited successfully/, /long-running command/),
    mistake('a memory limit is too low', hungry('20Mi'), /OOM-killed/, /Raise its memory limit/, hungry('100Mi')),
    mistake('a probe has the wrong port', probed(81), /readiness probe does not succeed/, /port and path/, probed(80)),
    mistake(
      'a request is too large',
      app({ resources: { requests: { cpu: '999' } } }),
      /not enough cpu.*999/,
      /Lower its resource requests/,
    ),
    mistake(
      'no node has a label',
      app({}, { nodeSelector: { disk: 'ssd' } }),
      /disk=ssd/,
      /Label a node/,
      'kubectl label node h1 disk=ssd',
    ),
    mistake('replicas share a host port', onHostPort(2), /host port is in use/, /replicas/, onHostPort(1)),
    mistake(
      'replicas must be apart',
      apart({ requiredDuringSchedulingIgnoredDuringExecution: [APART] }),
      /anti-affinity/,
      /prefer the anti-affinity/,
      apart({ preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, podAffinityTerm: APART }] }),
    ),
    mistake(
      'a claim is missing',
      app(MOUNT, ON_CLAIM),
      /Claim app does not exist/,
      /Create the claim/,
      claim('skein-local'),
    ),
    mistake(
      'a mounted ConfigMap is missing',
      app(MOUNT, { volumes: [{ name: 'data', configMap: { name: 'files' } }] }),
      /could not be mounted.*files/,
      /what the volume names/,
      'kubectl create configmap files',
    ),
    mistake(
      'a quota is used up',
      `kubectl create quota few --hard pods=0\n${app()}`,
      /refuses them.*few/,
      /ResourceQuota/,
      'kubectl delete quota few',
    ),
    mistake(
      'a service names a machine that is gone',
      `${up('h1')}\n${up('gone')} --timeout 10s --no-rollback || true`,
      /tied to the machine gone/,
      /Name another machine/,
      up('h1'),
    ),
    {
      when: 'a rollout is stuck',
      provoke:
        app() + ROLLED_OUT + app({ readinessProbe: { tcpSocket: { port: 81 } } }, {}, { progressDeadlineSeconds: 5 }),
      expect: { WorkloadProblem: [/stuck in its rollout.*become available/, /Roll it back/] },
      fix: 'kubectl rollout undo deployment/app',
    },
    {
      when: 'a Job fails',
      provoke: job('false'),
      expect: { WorkloadProblem: [/backoff limit/, /create it again/] },
      fix: `kubectl delete job app\n${job('true')}kubectl wait job/app --for condition=Complete --timeout 5m`,
    },
    {
      when: 'a finalizer stays',
      provoke: `${app()}${ROLLED_OUT}kubectl patch "$(kubectl get pods -o name)" -p '{"metadata":{"finalizers":["example.com/hold"]}}'
        kubectl delete deployment app`,
      expect: { WorkloadProblem: [/finalizers: example.com\/hold/, /Check the controller/] },
      fix: `kubectl patch "$(kubectl get pods -o name)" -p '{"metadata":{"finalizers":null}}'`,
    },
    {
      when: "a selector misses a stopped workload's labels",
      provoke: app({}, {}, { replicas: 0 }) + service('typo'),
      expect: { ServiceProblem: [/selects: app=typo/, /Correct the selector/] },
      fix: service('app'),
    },
    {
      when: "a load balancer asks for the API's port",
      provoke: app() + service('app', 6443, 'LoadBalancer'),
      expect: { ServiceProblem: [/cannot have its ports \(6443\)/, /Publish another port/] },
      fix: service('app', 8082, 'LoadBalancer'),
    },
    {
      when: 'a class is misspelled',
      provoke: claim('typo'),
      expect: { ClaimProblem: [/No volume could be provisioned.*typo/, /its class \(typo\)/] },
      fix: `kubectl delete pvc app\n${claim('skein-local')}`,
    },
    {
      when: 'a volume fills',
      provoke:
        claim('skein-local') +
        app({ ...MOUNT, ...script('head -c 63000000 /dev/urandom >/data/big; sleep 9999') }, ON_CLAIM),
      expect: { ClaimProblem: [/is nearly full/, /raise the size/] },
      fix: claim('skein-local', '256Mi'),
    },
    {
      when: 'the points of a claim are misspelled',
      provoke: `${claim('skein-local')}${app(MOUNT, ON_CLAIM)}kubectl annotate pvc app volumes.skein.dev/points=daily`,
      expect: { ClaimProblem: [/gets no points.*must be true, false/, /Remove that cause/] },
      fix: 'kubectl annotate --overwrite pvc app volumes.skein.dev/points=true',
    },
    {
      when: 'a certificate has expired',
      provoke: `openssl genpkey -algorithm ed25519 -out key.pem\n${certificate(-1)}kubectl create ingress app --rule 'shop.test/=app:80,tls=app'`,
      expect: { CertificateExpiring: [/expired certificate/, /Replace it/] },
      fix: certificate(90),
    },
  ],
};
