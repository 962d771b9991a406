/** Seeds of the kinds that have a pod template. */
import { merge } from '../documents.js';
import { T, labels, plain, condition, podSpec, template, OPS, claim } from './parts.js';
import { seedList } from './seed.js';

const { seeds, kind, more } = seedList();
export const WORKLOADS_SEEDS = seeds;

kind('v1', 'PodTemplate', { template });
kind(
  'v1',
  'ReplicationController',
  { spec: { replicas: 0, template } },
  {
    skip: /^metadata\.(?!name)|template\.(metadata\.(?!labels)|spec\.(?!restartP|activeD|ephem))/,
    status: { replicas: 2, readyReplicas: 1, availableReplicas: 1, fullyLabeledReplicas: 1 },
  },
);
const shallow =
  /^metadata\.(?!name)|emplate\.(metadata\.(?!labels|annot)|spec\.(?!restartP|activeD|ephem|volumes|containers$|containers\.0\.image$|nodeSel))/;
kind(
  'apps/v1',
  'Deployment',
  { spec: { replicas: 0, selector: plain, template } },
  {
    status: {
      replicas: 2,
      readyReplicas: 1,
      availableReplicas: 1,
      updatedReplicas: 1,
      collisionCount: 1,
      conditions: [condition],
    },
  },
);
more(
  'rich',
  {
    spec: {
      strategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } },
      minReadySeconds: 5,
      progressDeadlineSeconds: 60,
      revisionHistoryLimit: 2,
      selector: { matchExpressions: [{ key: 'a', operator: 'In', values: ['b'] }] },
    },
  },
  { also: { 'spec.selector.matchExpressions.0.operator': OPS } },
);
more('hostnetwork', {
  spec: {
    template: {
      spec: {
        hostNetwork: true,
        containers: [{ ports: [{ containerPort: 80 }], resources: { limits: { cpu: '1' } } }],
      },
    },
  },
});
kind(
  'apps/v1',
  'ReplicaSet',
  { spec: { replicas: 0, selector: plain, template } },
  { skip: shallow, status: { replicas: 2, readyReplicas: 1, availableReplicas: 1 } },
);
kind(
  'apps/v1',
  'DaemonSet',
  { spec: { selector: plain, template: merge(template, { spec: { nodeSelector: labels } }) } },
  {
    skip: shallow,
    status: { currentNumberScheduled: 1, numberMisscheduled: 0, desiredNumberScheduled: 1, numberReady: 1 },
  },
);
more('rich', {
  spec: { updateStrategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } } },
});
kind(
  'apps/v1',
  'StatefulSet',
  { spec: { replicas: 0, selector: plain, template } },
  { skip: shallow, status: { replicas: 2, readyReplicas: 1, availableReplicas: 1, currentReplicas: 1 } },
);
more(
  'rich',
  {
    spec: {
      serviceName: 's',
      podManagementPolicy: 'Parallel',
      ordinals: { start: 1 },
      updateStrategy: { type: 'RollingUpdate', rollingUpdate: { partition: 1 } },
      persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
      volumeClaimTemplates: [{ metadata: { name: 'v' }, spec: claim }],
      template: { spec: { containers: [{ volumeMounts: [{ name: 'v', mountPath: '/v' }] }] } },
    },
  },
  { skip: /Templates\.0\.metadata\.(?!name|labels)/ },
);
kind('apps/v1', 'ControllerRevision', { revision: 1, data: { a: 1 } }, { also: { data: [{ a: 2 }, [], 'x', 1] } });
const jobSpec = { template: { spec: { restartPolicy: 'Never', schedulerName: 'none', ...podSpec } } };
kind(
  'batch/v1',
  'Job',
  { spec: { managedBy: 'example.com/m', ...jobSpec } },
  {
    skip: shallow,
    status: {
      active: 1,
      ready: 1,
      succeeded: 1,
      startTime: T,
      uncountedTerminatedPods: { succeeded: ['u'] },
      conditions: [{ ...condition, type: 'Suspended', status: 'False' }],
    },
  },
);
more(
  'indexed',
  {
    spec: {
      suspend: true,
      completionMode: 'Indexed',
      completions: 9,
      parallelism: 2,
      backoffLimitPerIndex: 1,
      maxFailedIndexes: 2,
      podReplacementPolicy: 'Failed',
      successPolicy: { rules: [{ succeededIndexes: '0-2', succeededCount: 1 }] },
      podFailurePolicy: {
        rules: [
          { action: 'FailJob', onExitCodes: { containerName: 'c', operator: 'In', values: [1, 2] } },
          { action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] },
        ],
      },
    },
  },
  {
    also: {
      'spec.successPolicy.rules.0.succeededIndexes': ['2-1', '1,1', '9', '1,', '+1', '1-2-3'],
      'spec.template.spec.nodeSelector': [labels],
      'spec.template.spec.containers.0.image': ['j'],
    },
    status: { completedIndexes: '1-2', failedIndexes: '3', succeeded: 2 },
  },
);
more(
  'manual',
  { spec: { manualSelector: true, selector: plain, template: { metadata: { labels } } } },
  { skip: shallow },
);
kind(
  'batch/v1',
  'CronJob',
  { spec: { schedule: '0 0 1 1 *', jobTemplate: { spec: jobSpec } } },
  {
    skip: shallow,
    status: { active: [{ name: 'j' }], lastScheduleTime: T },
    also: {
      'metadata.name': ['a'.repeat(53)],
      'spec.timeZone': [
        'UTC',
        'Local',
        'Europe/Berlin',
        'europe/berlin',
        'Etc/GMT+1',
        'EST',
        'PST',
        'CET',
        '+01:00',
        'US/Pacific',
        'Asia/Calcutta',
        'utc',
      ],
      'spec.schedule': [
        '@hourly',
        '@every 1h',
        '@every 1x',
        '@reboot',
        '@midnight',
        '* * * *',
        '* * * * * *',
        '*/0 * * * *',
        '60 * * * *',
        '? ? ? ? ?',
        '0 0 * JAN mon-FRI',
        '0 0 * * 7',
        '5-1 * * * *',
        '1/5 * * * *',
        '*-5 * * * *',
        '0 0 31 2 *',
        '0 0 L * *',
        '1,,2 * * * *',
        '+1 * * * *',
        'TZ=UTC 0 0 * * *',
        'CRON_TZ=UTC 0 0 * * *',
        ' 0  0 * * * ',
      ],
    },
  },
);
