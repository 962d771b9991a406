import assert from 'node:assert/strict';
import { systemClock } from '../../../../src/base/clock.js';
import { systemCommand, type Command } from '../../../../src/platform/host/command.js';
import { ownProgram } from '../../../../src/platform/host/programs.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import { NAMESPACES, NETWORKPOLICIES, NODES, PODS } from '../../../../src/api/resource.js';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { Informer } from '../../../../src/client/informer.js';
import { PolicyEnforcer } from '../../../../src/node/policy/enforcer.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

describe('an enforcer that takes over from an earlier one', () => {
  it('leaves the rules alone until it knows the pods of its node, and forgets no address that the runtime does not show', async () => {
    const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
    const deps = { client, clock: systemClock, log: silentLogger, metrics: noMetrics };
    client.seed(NODES, { metadata: { name: 'here' } });
    client.seed(NAMESPACES, { metadata: { name: 'x' } });
    const pod = (name: string, ips: readonly string[]): Pod => ({
      metadata: { name, namespace: 'x', uid: name },
      spec: { nodeName: 'here', containers: [] },
      status: { phase: 'Running', podIPs: ips.map((ip) => ({ ip })) },
    });
    client.seed(PODS, pod('shown', ['10.244.0.2']));
    client.seed(PODS, pod('started-last', []));
    client.seed(NETWORKPOLICIES, {
      metadata: { name: 'deny', namespace: 'x' },
      spec: { podSelector: {}, policyTypes: ['Ingress'] },
    });
    const written: string[] = [];
    let tell: (text: string) => void = () => undefined;
    const first = new Promise<string>((resolve) => (tell = resolve));
    const command: Command = {
      run(_program, _args, { input = '' } = {}) {
        written.push(input);
        tell(input);
        return Promise.resolve({ code: 0, stdout: 'vmap', stderr: '' });
      },
    };
    let asked = 0;
    const sandboxes = () => {
      asked += 1;
      if (asked < 3) {
        assert.deepEqual(written, []);
        return Promise.resolve(undefined);
      }
      return Promise.resolve([
        { uid: 'shown', ips: [] },
        { uid: 'started-last', ips: ['10.244.0.3'] },
      ]);
    };
    const nodes = new Informer(deps, NODES);
    await nodes.start();
    const nothing = () => Promise.resolve();
    const enforcer = new PolicyEnforcer(
      {
        ...deps,
        command,
        nodes,
        sandboxes,
        isCurrent: () => true,
        nodeEvent: () => undefined,
        tableEvents: { start: nothing, stop: nothing, onChange: () => undefined },
      },
      { nodeName: 'here' },
    );
    await enforcer.start();
    const text = await first;
    await enforcer.stop();
    await nodes.stop();
    assert.equal(asked, 3);
    assert.match(text, /ingress4 \{ 10\.244\.0\.2 : jump in4-\w+, 10\.244\.0\.3 : jump /);
  });
});

describe('an enforcer without nftables', () => {
  it('lets only the pods start that no policy selects, and says what to install', async () => {
    const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
    const deps = { client, clock: systemClock, log: silentLogger, metrics: noMetrics };
    client.seed(NODES, { metadata: { name: 'here' } });
    client.seed(NAMESPACES, { metadata: { name: 'x' } });
    const pod = (name: string) => ({ name, namespace: 'x', uid: name });
    for (const app of ['db', 'web'])
      client.seed(PODS, { metadata: { ...pod(app), labels: { app } }, spec: { nodeName: 'here', containers: [] } });
    client.seed(NETWORKPOLICIES, {
      metadata: { name: 'deny', namespace: 'x' },
      spec: { podSelector: { matchLabels: { app: 'db' } } },
    });
    const nodes = new Informer(deps, NODES);
    await nodes.start();
    const nothing = () => Promise.resolve();
    const enforcer = new PolicyEnforcer(
      {
        ...deps,
        command: { run: (program, args) => systemCommand.run(ownProgram(`/nowhere/${program}`), args) },
        nodes,
        sandboxes: () => Promise.resolve([]),
        isCurrent: () => true,
        nodeEvent: () => undefined,
        tableEvents: { start: nothing, stop: nothing, onChange: () => undefined },
      },
      { nodeName: 'here' },
    );
    await enforcer.start();
    try {
      await enforcer.ready(pod('web'), ['10.244.0.2']);
      await assert.rejects(enforcer.ready(pod('db'), ['10.244.0.3']), /deny selects this pod.*package nftables/);
    } finally {
      await enforcer.stop();
      await nodes.stop();
    }
  });
});
