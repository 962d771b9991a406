/** Which records a peer sends to be merged, when the other side knows most of them. */
import assert from 'node:assert/strict';
import { decodeRecord } from '../../src/store/record.js';
import { decodeMessage } from '../../src/store/replication/messages.js';
import { CONFIGMAPS } from '../../src/api/resource.js';
import { checkConvergence } from './checks.js';
import { Stage } from './stage.js';

const OBJECTS = 12;
const names = Array.from({ length: OBJECTS }, (_, i) => `c${i}`);

/** The names of the objects that peers offer from now on. */
function offersOf(stage: Stage): Set<string> {
  const offered = new Set<string>();
  for (const { life } of stage.cluster.peers) {
    assert.ok(life);
    const { transport } = life;
    const send = transport.send.bind(transport);
    transport.send = (to, channel, bytes) => {
      const message = decodeMessage(bytes);
      if (message?.t === 'sync-offer') {
        for (const record of message.records) {
          const { value } = decodeRecord(record);
          if (value?.kind === 'ConfigMap') offered.add(value.metadata.name ?? '');
        }
      }
      return send(to, channel, bytes);
    };
  }
  return offered;
}

describe('a peer that comes back from a split', function () {
  this.timeout(30_000);

  it('offers what its side wrote, and nothing that the other has gone on from', async () => {
    const sequencers = new Set<number>();
    for (let seed = 1; seed <= 4; seed++) {
      // With the hold, the half that waited has the higher epoch and leads every merge.
      const stage = await Stage.of(2, seed, 0, seed > 2 ? { settings: { holdMs: 0 } } : {});
      const [one, two] = [stage.peer(0), stage.peer(1)];
      for (const name of names) await stage.create(one, name);
      await stage.until(() => stage.cluster.isSettled(), 'all have it');
      // Twice: the second time both come from a merge.
      for (const round of ['first', 'second']) {
        stage.split([one], [two]);
        await stage.afterHold(() => [one, two].every(({ replica }) => replica.view?.members.length === 1), 'alone');
        const change = async (at: typeof one, name: string) => {
          const object = { data: { [round]: at.id } };
          assert.equal(
            await stage.write(at, { verb: 'patch', patch: 'merge', resource: 'configmaps', name, object }),
            200,
          );
        };
        for (const name of names.slice(0, 8)) await change(one, name);
        for (const name of names.slice(6, 10)) await change(two, name);
        assert.equal(
          await stage.write(one, { verb: 'delete', resource: 'configmaps', name: `c${round === 'first' ? 10 : 11}` }),
          200,
        );
        const offered = offersOf(stage);
        stage.cluster.network.heal();
        await stage.until(() => stage.cluster.isSettled(), `seed ${seed}: together`);
        const follower = one.replica.currentMode === 'following' ? 0 : 1;
        sequencers.add(1 - follower);
        const own = follower === 0 ? names.slice(0, 8) : names.slice(6, 10);
        assert.deepEqual([...offered].toSorted(), own, `seed ${seed}, ${round} split`);
        assert.deepEqual(checkConvergence(stage.cluster), [], `seed ${seed}`);
        const shown = (name: string) =>
          (one.replica.list(CONFIGMAPS).find(({ metadata }) => metadata.name === name) as { data?: object })?.data;
        assert.equal((shown('c0') as Record<string, string>)[round], one.id);
        assert.equal((shown('c9') as Record<string, string>)[round], two.id);
      }
    }
    assert.equal(sequencers.size, 2);
  });
});
