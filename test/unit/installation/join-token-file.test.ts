import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { loadConfig } from '../../../src/agent/config-loader.js';
import { deleteTokenFile } from '../../../src/installation/join-token-file.js';
import { formatToken, parseToken } from '../../../src/security/ca/token.js';

describe('the file of a join token', () => {
  const parts = { addresses: ['192.0.2.1:6443'], caHash: 'hash', id: 'abcdef', secret: 'secret', expiresMs: 1000 };
  const token = formatToken(parts);
  let dataDir: string;
  let file: string;

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'skein-token-'));
    file = join(dataDir, 'token');
    await writeFile(file, token);
  });
  afterEach(() => rm(dataDir, { recursive: true }));

  it('is deleted, and may then be missing only on a machine that has joined', async () => {
    await deleteTokenFile({ token, given: `@${file}`, configFile: undefined });
    const load = () => loadConfig({ join: `@${file}`, dataDir }, {}, undefined);
    assert.throws(load, /cannot read the token/);
    await writeFile(join(dataDir, 'witness.json'), '{}');
    assert.equal(load().join, undefined);
  });

  it('is replaced in the configuration file by the token without its secret', async () => {
    const configFile = join(dataDir, 'config.yaml');
    await writeFile(configFile, `# A comment.\nname: one\njoin: '@${file}'\n`);
    await deleteTokenFile({ token, given: undefined, configFile });
    assert.equal(existsSync(file), false);
    assert.match(await readFile(configFile, 'utf8'), /^# A comment\.\nname: one\n/);
    assert.deepEqual(parseToken(loadConfig({}, {}, configFile).join ?? '', 0), { ...parts, secret: '' });
  });
});
