import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConfigError, loadConfig } from '../../../src/agent/config-loader.js';

describe('the configuration file', () => {
  let file: string;
  beforeEach(() => {
    file = join(mkdtempSync(join(tmpdir(), 'skein-config-')), 'config.yaml');
  });
  afterEach(() => rmSync(join(file, '..'), { recursive: true }));

  const TEXT = '# this machine\nname: h1\naddress: 10.0.0.1\nmdns: false\n';
  const settings = () => {
    const { name, address, mdns } = loadConfig({}, {}, file);
    return { name, address, mdns };
  };

  it("gives an agent without root a kubelet directory of its own, unless it names the machine's", () => {
    const directory = (flags: object, isRoot: boolean) =>
      loadConfig({ dataDir: '/home/ann/h1', ...flags }, {}, undefined, isRoot).kubeletDir;
    assert.equal(directory({}, false), '/home/ann/h1/kubelet');
    assert.equal(directory({}, true), '/var/lib/kubelet');
    assert.equal(directory({ kubeletDir: '/var/lib/kubelet' }, false), '/var/lib/kubelet');
  });

  it('is read as editors save it', () => {
    const forms = [
      Buffer.from(TEXT),
      Buffer.from(`\ufeff${TEXT}`),
      Buffer.from(`\ufeff${TEXT.replaceAll('\n', '\r\n')}`, 'utf16le'),
      Buffer.from(TEXT.replaceAll('\n', '\r')),
    ];
    for (const bytes of forms) {
      writeFileSync(file, bytes);
      assert.deepEqual(settings(), { name: 'h1', address: '10.0.0.1', mdns: false });
    }
  });

  it('is refused in a line that names the place of what cannot be read', () => {
    writeFileSync(file, Buffer.from('# Zürich\nname: h1\n', 'latin1'));
    assert.throws(settings, (error: Error) => {
      assert.ok(error instanceof ConfigError);
      assert.match(error.message, /config\.yaml: line 1 has the byte 0xfc, which is not valid UTF-8/);
      return true;
    });
  });
});
