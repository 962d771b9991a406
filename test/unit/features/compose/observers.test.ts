import assert from 'node:assert/strict';
import { containersFor } from '../../../../src/features/compose/containers.js';
import { framesOf, parseLogQuery } from '../../../../src/features/compose/docker-logs.js';
import { hasObserverOf } from '../../../../src/features/workers/access/observed-services.js';
import { translated, type Json } from '../../compose/project.js';

const socket = (options: string) =>
  `{type: bind, source: /run/docker.sock, target: /run/docker.sock, read_only: true, x-skein: {${options}}}`;

/** What a monitor is shown, and whether its worker may read shop's service. */
function outcomeOf(options: string, observers: string, image = 'a') {
  const monitor = translated(
    `{name: my_logs, services: {eye: {image: ${image}, volumes: [${socket(options)}]}}}`,
    {},
    { namespace: 'my-logs' },
  );
  const shop = translated(`{x-skein: {observers: [${observers}]}, services: {web: {image: a}}}`);
  const services = [monitor, shop].flatMap(({ all }) => all('Service'));
  const secretOf = (namespace: string, name: string) =>
    (namespace === 'shop' ? shop : monitor).all('Secret').find((one) => one.metadata.name === name);
  const { metadata, spec } = monitor.workload('eye').spec.template;
  const pod = { metadata: { ...metadata, namespace: 'my-logs' }, spec };
  const { containers } = containersFor(
    { pod, container: 'eye', id: undefined, address: undefined, service: services[0] },
    { services, secretOf, namespaceOf: () => undefined, replicasOf: () => [{ address: '10.0.0.1', isReady: true }] },
  );
  const sources: Json = {
    lookup: {
      get: (key: Json) =>
        services.find(({ metadata: one }) => one.name === key.name && one.namespace === key.namespace),
    },
    pods: { podsOn: (node: string) => (node === 'w1' ? [pod] : []) },
  };
  assert.equal(hasObserverOf(sources, 'w2', 'web.shop'), false);
  return [...containers.map(({ observed }) => observed), hasObserverOf(sources, 'w1', 'web.shop')];
}

describe('logs and statistics through docker.sock', () => {
  it('need the wish of the one project and the consent of the other', () => {
    assert.deepEqual(outcomeOf('observe: [shop]', 'my_logs'), [undefined, 'web.shop', true]);
    assert.deepEqual(outcomeOf('observe: [shop]', 'other'), [undefined, false]);
    assert.deepEqual(outcomeOf('', 'my_logs'), [undefined, false]);
  });

  it("need no consent in a monitor's own project", () => {
    assert.deepEqual(outcomeOf('observe: my_logs', ''), ['eye.my-logs', false]);
    assert.deepEqual(outcomeOf('', 'my_logs', 'amir20/dozzle'), ['eye.my-logs', false]);
  });

  it('refuse what cannot be meant, and name programs that need more', () => {
    assert.throws(() => outcomeOf('observe: ["*"]', ''), /"\*" is not the name of a project/);
    assert.throws(() => outcomeOf('observe: shop, socket: machine', ''), /cannot be combined/);
    assert.throws(() => parseLogQuery(new URLSearchParams('stdout=1&since=soon')), { status: 400 });
    const { warnings } = translated(`services: {a: {image: containrrr/watchtower, volumes: [${socket('')}]}}`);
    assert.match(warnings.join(), /this program cannot work/);
  });

  it('have a frame for each line up to the given time', () => {
    const data = Buffer.from([1, 2, 3].map((second) => `1970-01-01T00:00:0${second}.000000000Z ${second}\n`).join(''));
    const query = parseLogQuery(new URLSearchParams('stderr=1&until=2.5'));
    const { frames, isLast } = framesOf({ stream: 'stderr', data }, query);
    assert.deepEqual(
      [frames.map((one) => one.toString('hex')), isLast],
      [['0200000000000002310a', '0200000000000002320a'], true],
    );
    assert.deepEqual(framesOf({ stream: 'stdout', data }, query).frames, []);
  });
});
