import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'yaml';
import { changeKubeconfig, withoutContext } from '../../../src/cli/kubeconfig-file.js';
import { passphraseIn } from '../../../src/cli/backups/target-flags.js';
import { readSettings } from '../../../src/cli/settings-file.js';

/** As editors of Windows and old Macs save it. */
const SAVED: Readonly<Record<string, (text: string) => Buffer>> = {
  'UTF-8 with a mark': (text) => Buffer.from(`\ufeff${text}`),
  'UTF-16': (text) => Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le'),
  'line ends of old Macs': (text) => Buffer.from(text.replaceAll('\n', '\r')),
};

describe('files that people save', () => {
  let dir: string;
  let file: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), 'skein-files-'));
    file = join(dir, 'file');
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  for (const [how, save] of Object.entries(SAVED)) {
    it(`are settings, kubeconfigs and passphrases in ${how}`, async () => {
      writeFileSync(file, save('# Zürich\nname: h1\napiPort: 7443\n'));
      const settings = readSettings(file);
      settings.delete('apiPort');
      assert.equal(settings.toString(), '# Zürich\nname: h1\n');
      writeFileSync(file, save('correct horse\nsecond line\n'));
      assert.equal(passphraseIn(file), 'correct horse');
      writeFileSync(file, save('contexts:\n- name: work\n- name: kind-ci\n'));
      await changeKubeconfig(file, (content) => withoutContext(content, 'kind-ci'));
      assert.equal(readFileSync(file, 'utf8'), 'contexts:\n  - name: work\nclusters: []\nusers: []\n');
    });
  }

  it('mean the same to kubectl after a change, which reads YAML 1.1', async () => {
    const user = '{name: "on", user: {exec: {env: [{name: CACHE, value: "off"}, {name: C, value: "1_0"}]}}}';
    const text = `clusters: [{name: a, cluster: {insecure-skip-tls-verify: yes, disable-compression: off}}]\nusers: [${user}]\n`;
    writeFileSync(file, text);
    await changeKubeconfig(file, (content) => content);
    assert.deepEqual(parse(readFileSync(file, 'utf8'), { version: '1.1' }), parse(text, { version: '1.1' }));
  });

  it("are left alone while kubectl's lock exists", async () => {
    const use = (name: string) => changeKubeconfig(file, (content) => ({ ...content, 'current-context': name }));
    await use('first');
    writeFileSync(`${file}.lock`, '', { flag: 'wx' });
    await assert.rejects(use('second'), /another program is changing it; if none is, delete .*file\.lock/);
    assert.deepEqual(
      [readFileSync(file, 'utf8'), readdirSync(dir)],
      ['current-context: first\n', ['file', 'file.lock']],
    );
  });

  it('are refused by their cause when they cannot be changed', async () => {
    const refused = (text: string, expected: RegExp) => {
      writeFileSync(file, text);
      assert.throws(() => readSettings(file), expected);
    };
    refused('name: [h1\n', /cannot read the configuration .*file: .*line 2/);
    refused('- name: h1\n', /it must hold a mapping of settings/);
    writeFileSync(file, 'just words\n');
    await assert.rejects(
      changeKubeconfig(file, (content) => content),
      /cannot change the kubeconfig .*: it is not a kubeconfig/,
    );
    assert.equal(readFileSync(file, 'utf8'), 'just words\n');
  });
});
