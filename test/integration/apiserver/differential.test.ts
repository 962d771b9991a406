/** Replays a sample of kube-apiserver's recorded answers. `scripts/differential --help` tells how to see a cause, or to renew the sample. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { GROUPS } from '../../differential/groups.js';
import { compareWithKnown, readKnown, requestName } from '../../differential/known.js';
import { openRecording, SAMPLE } from '../../differential/recording.js';
import { replay, startReplayServer } from '../../differential/replay.js';
import type { Server } from '../../differential/server.js';

describe('the answers of kube-apiserver', function () {
  this.timeout(120_000);
  const recording = openRecording(SAMPLE.file);
  const known = readKnown();
  let server: Server;
  before(async () => (server = await startReplayServer(recording)));
  after(() => server.stop());

  it('are recorded for every manifest in test/fixtures/api', () => {
    const labels = recording('scenario examples')?.map(({ label }) => label) ?? [];
    const files = readdirSync(new URL('../../fixtures/api/', import.meta.url));
    assert.deepEqual(
      files.filter((file) => !labels.includes(file)),
      [],
    );
  });

  for (const group of GROUPS) {
    const recorded = recording(group.name);
    if (!recorded?.length) continue;
    it(`are skein's too, apart from the known disagreements: ${group.name}`, async () => {
      const { disagreements } = await replay(server, group, recorded);
      const replayed = new Set(recorded.map(({ label }) => requestName(group.name, label)));
      const changes = compareWithKnown(known, disagreements, (request) => replayed.has(request));
      assert.deepEqual(changes, { unlisted: [], outdated: [] });
    });
  }
});
