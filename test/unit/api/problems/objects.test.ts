/** The causes and remedies of the problems of workloads. */
import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import { allRules } from '../../../../src/api/problems/rules.js';
import { PROJECT_LABEL, SERVICE_LABEL } from '../../../../src/api/skein/compose-labels.js';
import { MAX_RESTARTS, RESTART } from '../../../../src/api/skein/docker-annotations.js';
import type { Pod, PodStatus } from '../../../../src/api/types/core-v1.js';
import { podProblem } from '../../../../src/api/problems/pods.js';
import { objectProblems } from '../../../../src/api/problems/objects.js';
import { worldWith } from './world.js';
import { stored } from '../../../support/stored.js';

const NOW = Date.parse('2026-01-31T12:00:00Z');
const ago = (seconds: number) => new Date(NOW - seconds * 1000).toISOString();

function pod(name: string, status: PodStatus, more: Partial<Pod['metadata']> = {}): Stored<Pod> {
  return {
    metadata: { name, namespace: 'team', uid: name, resourceVersion: '1', creationTimestamp: ago(600), ...more },
    spec: {
      nodeName: 'h1',
      containers: [
        { name: 'app', image: 'shop/web:9', resources: { requests: { cpu: '4' }, limits: { memory: '64Mi' } } },
      ],
    },
    status,
  };
}

const container = (state: object, lastState: object = {}, restartCount = 0) => ({
  containerStatuses: [{ name: 'app', image: '', imageID: '', ready: false, restartCount, state, lastState }],
});

const said = (status: PodStatus) => {
  const found = podProblem(pod('web', status), [], NOW);
  return found && `${found.summary}: ${found.cause} ${found.remedy}`;
};

const pending = (message: string): PodStatus => ({
  phase: 'Pending',
  conditions: [
    { type: 'PodScheduled', status: 'False', reason: 'Unschedulable', message, lastTransitionTime: ago(60) },
  ],
});

describe('what is wrong with a pod', () => {
  it('cannot be scheduled: says what each node lacks', () => {
    const text = said(
      pending('0/3 nodes are available: 2 Insufficient cpu, 1 node(s) were unschedulable. preemption: 0/3 nodes'),
    );
    assert.match(
      text ?? '',
      /^cannot be scheduled: On 2 of 3 not enough cpu is free; it asks for 4; on 1 of 3 they are cordoned\./,
    );
    assert.match(text ?? '', /add a machine\. Or: Uncordon a node\.$/);
  });

  it('names a lone reason for all nodes, and an empty cluster', () => {
    assert.match(
      said(pending("0/2 nodes are available: 2 node(s) didn't match Pod's node affinity/selector.")) ?? '',
      /On all nodes their labels/,
    );
    assert.match(said(pending('no nodes available to schedule pods')) ?? '', /There is no node/);
  });

  it('has no image, no configuration, no memory', () => {
    const waits = (reason: string, message = '') => container({ waiting: { reason, message } });
    assert.match(said(waits('ImagePullBackOff')) ?? '', /cannot pull its image: .*shop\/web:9/);
    assert.match(
      said(waits('CreateContainerConfigError', 'configmap "settings" not found')) ?? '',
      /needs the ConfigMap settings, which does not exist/,
    );
    const killed = { terminated: { exitCode: 137, reason: 'OOMKilled', finishedAt: ago(20) } };
    const crash = said(container({ waiting: { reason: 'CrashLoopBackOff' } }, killed, 4));
    assert.match(crash ?? '', /is in a crash loop: Container app exceeded its memory limit.*Raise its memory limit/);
    const missing = { terminated: { exitCode: 127, finishedAt: ago(20) } };
    assert.match(
      said(container({ waiting: { reason: 'CrashLoopBackOff' } }, missing, 4)) ?? '',
      /was not found in the image/,
    );
  });

  it('is not ready for long: not just after its start', () => {
    const running = (seconds: number): PodStatus => ({
      phase: 'Running',
      conditions: [{ type: 'Ready', status: 'False', lastTransitionTime: ago(seconds) }],
      ...container({ running: { startedAt: ago(seconds) } }),
    });
    assert.equal(said(running(5)), undefined);
    assert.match(said(running(60)) ?? '', /runs, but is not ready/);
  });

  it('is stuck terminating, and is not', () => {
    const status: PodStatus = { phase: 'Running' };
    assert.equal(podProblem(pod('web', status, { deletionTimestamp: ago(5) }), [], NOW), undefined);
    const left = podProblem(pod('web', status, { deletionTimestamp: ago(90), finalizers: ['shop/backup'] }), [], NOW);
    assert.match(left?.cause ?? '', /shop\/backup/);
  });
});

describe('what is wrong in a cluster', () => {
  const none = { pods: [], deployments: [], jobs: [], services: [], claims: [], warnings: [] };

  it('tells once of the pods of one Deployment, with its name', () => {
    const owner = {
      ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web-5f', uid: 'r', controller: true }],
    };
    const labels = { 'pod-template-hash': '5f' };
    const status = container({ waiting: { reason: 'ErrImagePull' } });
    const pods = ['web-5f-a', 'web-5f-b'].map((name) => pod(name, status, { ...owner, labels }));
    const found = objectProblems({ ...none, pods }, NOW);
    assert.deepEqual(
      found.map(({ about, pods: names }) => [about, names]),
      [[{ kind: 'Deployment', namespace: 'team', name: 'web' }, ['web-5f-a', 'web-5f-b']]],
    );
  });

  it('puts machines that do not answer first, and says nothing of what is well', () => {
    const ready = (status: 'True' | 'Unknown') => ({ conditions: [{ type: 'Ready', status }] });
    const nodes = [
      { metadata: { name: 'h1' }, status: ready('True') },
      { metadata: { name: 'h2' }, status: ready('Unknown') },
    ];
    const pods = [pod('web', container({ waiting: { reason: 'ErrImagePull' } }))];
    const found = allRules()(worldWith({ nodes, pods }, NOW));
    assert.deepEqual(
      found.map(({ about, summary }) => `${about.name} ${summary}`),
      ['h2 does not answer', 'web cannot pull its image'],
    );
  });

  it('shows a card for a quarantined object of any kind', () => {
    const involvedObject = { kind: 'CronJob', namespace: 'team', name: 'report', uid: 'u' };
    const event = { metadata: {}, involvedObject, reason: 'Quarantined', message: 'cronjob allocated 256 MiB' };
    const found = objectProblems({ ...none, warnings: [event, { ...event, reason: 'Other' }] }, NOW);
    assert.deepEqual(
      found.map(({ about, summary, message }) => [about.kind, about.name, summary, message]),
      [['CronJob', 'report', 'is quarantined', 'cronjob allocated 256 MiB']],
    );
  });

  it('believes the Event of a quarantine only if that is recorded', () => {
    const titles = (recorded: string) => {
      const involvedObject = { kind: 'StatefulSet', name: 'db' };
      const metadata = { namespace: 'default', name: 'q' };
      const events = [{ metadata, involvedObject, type: 'Warning', reason: 'Quarantined' }];
      const labels = { 'skein.dev/quarantine': 'true' };
      const configmaps = [{ metadata: { namespace: 'kube-system', name: recorded, labels } }];
      return allRules()(worldWith({ events, configmaps }, NOW)).map(({ title }) => title);
    };
    assert.deepEqual([titles('q'), titles('other')], [['StatefulSet db is quarantined'], []]);
  });

  it("lets no kind pose as another namespace's object", () => {
    const involvedObject = { kind: 'StatefulSet kube-system/dns', namespace: 'team' };
    const found = objectProblems({ ...none, warnings: [{ metadata: {}, involvedObject, reason: 'Quarantined' }] }, NOW);
    assert.equal(found[0]?.title, 'StatefulSet_kube-system_dns team/ is quarantined');
  });

  it('sees a Service that selects nothing', () => {
    const service = {
      metadata: { name: 'shop', namespace: 'team', creationTimestamp: ago(90) },
      spec: { selector: { app: 'sohp' }, type: 'ClusterIP' as const },
    };
    const [found] = objectProblems({ ...none, services: [stored(service)] }, NOW);
    assert.match(found?.cause ?? '', /app=sohp/);
  });
});

describe('the problems of a Compose project', () => {
  const labels = { [PROJECT_LABEL]: 'team', [SERVICE_LABEL]: 'web' };
  const metadata = {
    name: 'web',
    namespace: 'team',
    uid: 'w',
    resourceVersion: '1',
    creationTimestamp: ago(900),
    labels,
  };
  const NOTHING = { pods: [], deployments: [], jobs: [], services: [], warnings: [] };
  const unready = {
    phase: 'Running',
    conditions: [{ type: 'Ready', status: 'False', lastTransitionTime: ago(600) }],
  } as const;
  const ended = (exitCode: number) => ({ terminated: { exitCode, finishedAt: ago(20) } });
  const stuck = {
    metadata,
    status: { conditions: [{ type: 'Progressing', status: 'False', reason: 'ProgressDeadlineExceeded' }] },
  };

  it('are none for a service that has done its work, and say so if it has failed for good', () => {
    function problemsAfter(exitCode: number): string[] {
      const more = {
        labels: { ...labels, 'pod-template-hash': 'h' },
        annotations: { [RESTART]: 'on-failure', [MAX_RESTARTS]: '0' },
        ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web-h', uid: 'r', controller: true }],
      };
      const pods = [
        pod('web-h-1', { ...unready, conditions: [...unready.conditions], ...container(ended(exitCode)) }, more),
      ];
      return objectProblems({ ...NOTHING, pods, deployments: [stuck] }, NOW).map(({ cause }) => cause);
    }
    assert.deepEqual(problemsAfter(0), []);
    assert.match(
      problemsAfter(3).join(),
      /^Container app exited with code 3, and its restart policy allows no further restart.$/,
    );
  });

  it('speak of nothing that its file does not have', () => {
    const refusals = [
      'Insufficient memory',
      'node(s) had untolerated taint {node.kubernetes.io/memory-pressure: }',
      "node(s) didn't match Pod's node affinity/selector",
      "node(s) didn't have free ports for the requested pod ports",
      "node(s) didn't match pod anti-affinity rules",
      "node(s) didn't satisfy existing pods anti-affinity rules",
      "node(s) didn't match pod affinity rules",
      "node(s) didn't match pod topology spread constraints",
      "node(s) didn't find available persistent volumes to bind",
      'node(s) did not have enough free storage',
    ];
    const statuses: PodStatus[] = [
      ...refusals.map((text) => pending(`0/1 nodes are available: 1 ${text}.`)),
      ...[0, 1, 137].map((code) => container({ waiting: { reason: 'CrashLoopBackOff' } }, ended(code))),
      { ...unready, conditions: [...unready.conditions] },
      { phase: 'Failed', reason: 'Evicted' },
    ];
    const checked = pod('db', { ...unready, conditions: [...unready.conditions] }, { labels });
    checked.spec!.containers[0]!.readinessProbe = { exec: { command: ['false'] } };
    const seen = {
      pods: [checked, ...statuses.map((status, index) => pod(`p${index}`, status, { labels }))],
      deployments: [stuck],
      jobs: [{ metadata, status: { conditions: [{ type: 'Failed', status: 'True' }] } }],
      services: [{ metadata, spec: { selector: { [SERVICE_LABEL]: 'other' } } }],
      claims: [{ metadata, status: { phase: 'Lost' as const } }],
      warnings: [],
    };
    for (const { spec } of seen.pods) delete spec!.nodeName;
    const texts = objectProblems(seen, NOW).map(({ summary, cause, remedy }) => `${summary}. ${cause} ${remedy}`);
    assert.equal(texts.length, statuses.length + 5);
    const foreign = /selector|label|probe|affinity|taint|tolerat|topology|Service|Job|Claim|class|requests|backoff/;
    assert.deepEqual(
      texts.filter((text) => foreign.test(text)),
      [],
    );
    assert.ok(texts.some((text) => text.includes('Its health check does not succeed')));
  });
});
