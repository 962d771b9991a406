import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/log.js';
import { DeadEndpoints, RESET_AFTER_MS } from '../../../../src/node/proxy/dead-endpoints.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { endpoint, servicePort } from './states.js';

describe('connections to an endpoint that has left its Service', () => {
  const [A, B] = [endpoint('10.244.1.2', 80), endpoint('10.244.2.2', 80)];
  const FLOWS = '-D -f ipv4 -p tcp --reply-src 10.244.1.2 --reply-port-src 80';
  const [ATTEMPTS, ALL] = [`${FLOWS} --state SYN_SENT --dst-nat`, `${FLOWS} --dst-nat`];
  const web = (...cluster: (typeof A)[]) => servicePort({ cluster });
  let clock: ManualClock;
  let calls: string[];
  let status: string;
  let duringCall: () => void;
  let dead: DeadEndpoints;

  beforeEach(() => {
    [clock, calls, status] = [new ManualClock(), [], 'Unknown'];
    duringCall = () => undefined;
    const run = async (_: string, args: readonly string[]) => {
      calls.push(args.join(' '));
      duringCall();
      return { code: 0, stdout: '', stderr: '' };
    };
    dead = new DeadEndpoints({ clock, command: { run }, log: silentLogger }, () => [
      { metadata: {}, spec: { podCIDR: '10.244.1.0/24' }, status: { conditions: [{ type: 'Ready', status }] } },
    ]);
    dead.update([web(A, B)]);
  });

  it('are ended if its node is lost, also when that is known later', async () => {
    status = 'True';
    dead.update([web()]);
    await clock.advance(1_000);
    assert.deepEqual(calls, []);
    status = 'Unknown';
    await clock.advance(3 * RESET_AFTER_MS);
    assert.deepEqual(calls, [ATTEMPTS, ALL]);
  });

  it('are moved if it leaves while those to another endpoint are', async () => {
    dead.update([web(A, endpoint('10.244.1.3', 80))]);
    dead.update([web(A)]);
    duringCall = () => dead.update([web()]);
    await clock.advance(1_000);
    assert.deepEqual(calls.slice(1), [ATTEMPTS]);
  });

  it('outlast a short cut once they are established', async () => {
    dead.update([web(B)]);
    await clock.advance(7_000);
    dead.update([web(A, B)]);
    await clock.advance(RESET_AFTER_MS);
    assert.deepEqual(calls, [ATTEMPTS]);
  });

  it('go on while another Service has the endpoint', async () => {
    const other = servicePort({ name: 'other/web', cluster: [A] });
    dead.update([web(A, B), other]);
    dead.update([web(B), other]);
    await clock.advance(2 * RESET_AFTER_MS);
    assert.deepEqual(calls, []);
  });
});
