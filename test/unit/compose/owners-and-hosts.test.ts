import assert from 'node:assert/strict';
import { NODE_ALIASES, OWNERS } from '../../../src/api/skein/docker-annotations.js';
import { translate } from '../../../src/compose/translate/translate.js';
import { hostsFile } from '../../../src/node/kubelet/pod-network-files.js';
import { imagesWith, read, translated, type Json } from './project.js';

describe('the owner of a mounted file', () => {
  /** The project's directory belongs to 500. */
  function ownerOf(owner: string, mode: number, User: string, more = ''): string | undefined {
    const compose = `services: {web: {image: web, volumes: ["./key:/key:ro"], ${more}}}`;
    const { project, files, warn } = read({ files: { 'compose.yaml': compose, key: 'secret' } });
    const stat = (path: string) => {
      const facts = files.stat(path);
      return facts && (path.endsWith('/key') ? { ...facts, mode, owner } : { ...facts, owner: '500:500' });
    };
    const options = { namespace: 'shop', knownImages: imagesWith({ web: { User } }) };
    const workload: Json = translate(project, { ...files, stat }, options, warn).services[0]?.workload;
    return Object.values<string>(JSON.parse(workload.spec.template.metadata.annotations[OWNERS] ?? '{}'))[0];
  }

  it("is the image's user if only the owner may read it, whoever has the checkout", () => {
    assert.equal(ownerOf('1000:1000', 0o400, '1000'), '1000:0');
    assert.equal(ownerOf('500:500', 0o600, '1000:7'), '1000:7');
    assert.equal(ownerOf('500:500', 0o644, '1000'), undefined);
  });

  it('stays if the user has only a name, or if the file was given to a user that the program switches to', () => {
    assert.equal(ownerOf('500:500', 0o600, 'node'), '500:500');
    assert.equal(ownerOf('500:500', 0o600, '', 'user: node'), '500:500');
    assert.equal(ownerOf('999:999', 0o600, ''), '999:999');
  });

  it('is not recorded where the container can read it anyway', () => {
    assert.equal(ownerOf('500:500', 0o600, ''), undefined);
    assert.equal(ownerOf('500:500', 0o600, '1000', 'user: "0"'), undefined);
    assert.equal(ownerOf('500:500', 0o600, '1000', 'user: "33"'), undefined);
  });
});

describe('host-gateway', () => {
  it("is the address of the pod's machine", () => {
    const result = translated('services: {web: {image: web, extra_hosts: ["host.docker.internal:host-gateway"]}}');
    const { template } = result.workload('web').spec;
    assert.equal(template.metadata.annotations[NODE_ALIASES], 'host.docker.internal');
    assert.doesNotMatch(result.warnings.join(), /gateway/);
    assert.match(
      hostsFile(template, ['10.0.0.2'], 'web', '', '', '192.0.2.1'),
      /^192\.0\.2\.1\thost\.docker\.internal$/m,
    );
  });
});
