import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { agentConfigSchema } from '../../../../src/agent/config.js';
import { takeRole } from '../../../../src/features/workers/role.js';
import { WITNESS_FILE } from '../../../../src/security/ca/has-identity.js';

describe('the role of a machine that starts without --witness', () => {
  let dataDir: string;
  before(async () => void (dataDir = await mkdtemp(join(tmpdir(), 'skein-role-'))));
  after(() => rm(dataDir, { recursive: true }));

  it('is that of a witness only if it has joined as one', async () => {
    const config = agentConfigSchema.parse({ dataDir, name: 'third' });
    const isWitness = async () => (await takeRole(config, (text) => assert.fail(text))).config.witness;
    assert.equal(await isWitness(), false);
    await writeFile(join(dataDir, WITNESS_FILE), '{}');
    assert.equal(await isWitness(), true);
  });
});
