/** A project's user reaches only the volumes and the trash of the namespace, whatever the claims there say. */
import assert from 'node:assert/strict';
import { NAMESPACES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../../src/api/resource.js';
import { ANNOTATION, COPIES, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import { pointSource, POINTS, type DataAction } from '../../../../src/api/storage/points.js';
import type { NodeCalls } from '../../../../src/client/node-calls/calls.js';
import { answer } from '../../../../src/volumes/points/route/actions.js';
import { projectDataRoutes } from '../../../../src/volumes/points/route/routes.js';
import { harness } from '../../control/controllers/harness.js';

describe("the data of a project's user", () => {
  let h: ReturnType<typeof harness>;
  let called: string[];
  let trash: object[];

  const calls = {
    call(node: string, name: string, parameters: object) {
      called.push(`${node} ${name} ${JSON.stringify(parameters)}`);
      return Promise.resolve(name === 'trash.list' ? { items: trash } : []);
    },
  } as NodeCalls;
  const ask = (action: DataAction, body: object = {}, mayCreate = true) =>
    answer({ ...h, calls, namespace: 'shop', mayCreateIn: () => mayCreate }, action, Buffer.from(JSON.stringify(body)));

  async function addClaim(namespace: string, name: string, volumeName: string, isBound = true): Promise<string> {
    const annotations = { [ANNOTATION.bindCompleted]: 'yes', [POINTS]: 'true' };
    const { uid } = (
      await h.client.create(PERSISTENTVOLUMECLAIMS, {
        metadata: { namespace, name, annotations },
        spec: { volumeName },
      })
    ).metadata;
    const spec = { claimRef: { namespace, name, uid }, csi: { driver: SKEIN_DRIVER, volumeHandle: volumeName } };
    if (isBound)
      h.client.seed(PERSISTENTVOLUMES, { metadata: { name: volumeName, annotations: { [COPIES]: 'a' } }, spec });
    return uid;
  }

  beforeEach(() => {
    [h, called, trash] = [harness(), [], []];
    h.client.seed(NAMESPACES, { metadata: { name: 'shop' } });
    h.client.seed(NODES, { metadata: { name: 'a' }, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
  });

  it('needs the right to delete claims in that namespace for all that replaces data', () => {
    const [{ access }] = projectDataRoutes({ ...h, calls }) as unknown as [
      { access: (url: URL) => { verb: string; path: { namespace: string } } | undefined },
    ];
    const needs = (path: string) => {
      const target = access(new URL(`https://peer/skein/v1/project-data/${path}`));
      return target && `${target.verb} ${target.path.namespace}`;
    };
    const paths = [
      'shop/points',
      'shop/take',
      'shop/rewind',
      'shop/drop',
      'shop/restore',
      '/rewind',
      'shop/constructor',
      'shop/points/rewind',
    ];
    assert.deepEqual(paths.map(needs), [
      'list shop',
      'patch shop',
      'delete shop',
      'delete shop',
      'delete shop',
      undefined,
      undefined,
      undefined,
    ]);
  });

  it("does not reach a volume through a claim that only names it, or that has a former claim's name", async () => {
    await addClaim('bank', 'data', 'theirs');
    await addClaim('shop', 'former', 'left');
    await h.client.delete(PERSISTENTVOLUMECLAIMS, 'shop', 'former');
    for (const [claim, volume] of [
      ['data', 'theirs'],
      ['former', 'left'],
    ] as const) {
      const target = { claim, uid: await addClaim('shop', claim, volume, false), toMs: 1 };
      await assert.rejects(ask('rewind', { targets: [target], atMs: 2, version: '' }), /has no points/);
      await assert.rejects(ask('copy', { from: target, namespace: 'shop', claim: 'copy' }), /has no points/);
      await assert.rejects(ask('drop', { claims: [claim] }), /has no points/);
    }
    await ask('points');
    assert.deepEqual(called, []);
  });

  it('rewinds only the claim that was shown, and refuses malformed requests', async () => {
    const target = { claim: 'data', uid: await addClaim('shop', 'data', 'own'), toMs: 1 };
    const rewind = (targets: object[], atMs = 2) => ask('rewind', { targets, atMs, version: '' });
    await assert.rejects(rewind([{ ...target, uid: 'earlier' }]), /was created again/);
    for (const wrong of [
      rewind([target, target]),
      rewind([{ ...target, toMs: 0.5 }]),
      rewind([target], 9e14),
      ask('take', []),
    ])
      await assert.rejects(wrong, { code: 400 });
    await rewind([target]);
    assert.deepEqual(called, [
      'a points.rewind {"targets":[{"volume":"own","toMs":1,"orCopy":false}],"atMs":2,"version":""}',
    ]);
  });

  it('copies a point only into a claim that waits for it, where the user may create claims', async () => {
    const from = { claim: 'data', uid: await addClaim('shop', 'data', 'own'), toMs: 1 };
    const annotations = { [ANNOTATION.selectedNode]: 'a' };
    h.client.seed(PERSISTENTVOLUMECLAIMS, { metadata: { namespace: 'then', name: 'blank', annotations }, spec: {} });
    h.client.seed(PERSISTENTVOLUMECLAIMS, {
      metadata: { namespace: 'then', name: 'data', annotations },
      spec: { dataSourceRef: pointSource(from) },
    });
    await assert.rejects(ask('copy', { from, namespace: 'then', claim: 'data' }, false), { code: 403 });
    await assert.rejects(ask('copy', { from, namespace: 'then', claim: 'blank' }), /does not wait/);
    assert.deepEqual(called, []);
    await ask('copy', { from, namespace: 'then', claim: 'data' });
    assert.match(called.join(), /^a points.copy .*"volume":"own"/);
  });

  it('has no entry of the trash from another namespace, or from an earlier one of its name', async () => {
    const uid = await addClaim('shop', 'data', 'own');
    const namespaceUid = (await h.client.get(NAMESPACES, '', 'shop')).metadata.uid;
    const origins = {
      rewound: { namespace: 'shop', uid },
      deleted: { namespace: 'shop', namespaceUid },
      former: { namespace: 'shop', uid: 'gone', namespaceUid: 'earlier' },
      unproven: { namespace: 'shop' },
      foreign: { namespace: 'bank', uid, namespaceUid },
    };
    const common = { volume: 'v', cause: 'deleted', reason: 'ClaimDeleted', trashedAt: '', agedMs: 0 };
    trash = Object.entries(origins).map(([id, claim]) => ({ ...common, id, claim: { name: 'data', ...claim } }));
    const { items } = (await ask('trash')) as { items: { id: string }[] };
    assert.deepEqual(
      items.map(({ id }) => id),
      ['rewound', 'deleted'],
    );
    await assert.rejects(ask('restore', { node: 'a', id: 'former', claim: 'new' }), { code: 404 });
    await ask('restore', { node: 'a', id: 'deleted', claim: 'new' });
    assert.deepEqual(
      called.filter((line) => line.includes('restore')),
      ['a trash.restore {"id":"deleted","namespace":"shop","claim":"new"}'],
    );
  });
});
