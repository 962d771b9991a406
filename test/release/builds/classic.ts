/** Docker's classic builder builds what it can, and refuses what it would get wrong. */
import assert from 'node:assert/strict';
import { BASE, type BuildLab } from '../../e2e/harness/builds.js';
import { openRegistry } from '../../e2e/harness/registry.js';
import { ARCH, FROM, prints } from './reference.js';

export function classicBuilder({ cluster, buildah, builds, fails }: BuildLab): void {
  beforeEach(() => buildah.install('too old'));

  it('has the platform arguments, takes --link, and leaves none of its own files in the image', async () => {
    const output = await builds(
      `# escape=\\\nFROM --platform=$BUILDPLATFORM ${BASE}\nARG TARGETARCH\nCOPY --link . /all/\n` +
        prints({ 'echo $TARGETARCH $((1 << 2)) $(ls -A /all)': `${ARCH} 4 Dockerfile` }),
    );
    assert.match(output, /Using Docker's classic builder, because h1 cannot use Buildah: its version is 1.28/);
  });

  it('takes over where no sandbox starts on the machine', async () => {
    await buildah.install('broken');
    assert.match(await builds(`${FROM}RUN true`), /classic builder, .*its sandbox does not start: no overlay/);
  });

  it('refuses what it would build wrongly, and says what to install', async () => {
    const advice = (what: string) => new RegExp(`${what} needs Buildah, .*install Buildah 1.39 or later`);
    await fails(`${FROM}RUN cat >/app.conf <<END\nport = 8080\nEND\n`, advice('line 2: a here-document'));
    await fails(`${FROM}COPY --exclude=a . /`, advice('line 2: COPY --exclude'));
    await fails(FROM, advice('extra_hosts'), { build: { extra_hosts: ['a=192.0.2.1'] } });
  });

  it("starts from a private image with the project's pull secret", async () => {
    const registry = await openRegistry(cluster.lab, 1, { 'team/old': 'ada:right' });
    try {
      const dockerfile = `FROM ${registry.address}/team/old:1\nRUN true`;
      await fails(dockerfile, /the build failed/, { project: 'old' });
      const login = [`--docker-server=${registry.address}`, '--docker-username=ada', '--docker-password=right'];
      await cluster.kubectlMust(1, ['create', '-n', 'old', 'secret', 'docker-registry', 'login', ...login]);
      const patch = JSON.stringify({ imagePullSecrets: [{ name: 'login' }] });
      await cluster.kubectlMust(1, ['patch', '-n', 'old', 'serviceaccount', 'default', '-p', patch]);
      await builds(dockerfile, { project: 'old', flags: ['--pull'] });
    } finally {
      registry.close();
    }
  });

  it('ends a step at the limits of memory and disk', async () => {
    await fails(`${FROM}RUN dd if=/dev/zero of=/dev/null bs=400M count=1`, /a step may use 256/);
    const step = 'RUN dd if=/dev/zero of=/large bs=1M count=300 && sleep 600';
    await fails(FROM + step, /took more than 64/, { flags: ['--build-disk', '64Mi'] });
  });
}
