/** The shortest path from a Dockerfile to a running service, without Docker. The rest is in `release/builds.test.ts`. */
import assert from 'node:assert/strict';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { BASE, BUILD_PATIENCE_MS, useBuilds } from './harness/builds.js';

const DOCKERFILE = `# syntax=docker/dockerfile:1
FROM ${BASE} AS unused
RUN false
FROM --platform=$BUILDPLATFORM ${BASE} AS build
ARG TARGETARCH
RUN --mount=type=cache,target=/cache --mount=type=secret,id=token <<END
echo "$TARGETARCH $(cat /run/secrets/token)" >/report
grep -q shop.svc /etc/resolv.conf && cat /proc/sys/kernel/random/uuid >/once
END
FROM ${BASE}
COPY --from=build /report /once /
COPY --link --chmod=755 text /
`;

describe('a build on a node', function () {
  this.timeout(BUILD_PATIENCE_MS);
  const { fault, work, node, skein, project, builds, cluster } = useBuilds();

  it("deploys a current Dockerfile for a project's user who has no Docker, and uses the cache the next time", async () => {
    await mkdir(work, { recursive: true });
    const kubeconfig = join(work, 'ada.yaml');
    const granted = await skein(['access', 'grant', 'ada', '-p', 'shop', '--build', node(), '-o', kubeconfig]);
    assert.equal(granted.code, 0, granted.output);
    assert.doesNotMatch(granted.output, /Warning/);
    async function deploy(text: string): Promise<string[]> {
      const secrets = { build: { secrets: ['token'] }, top: { secrets: { token: { environment: 'TOKEN' } } } };
      const file = await project(DOCKERFILE, { ...secrets, files: { text } });
      // The image stays in the cluster, so the client needs no room for it.
      const env = { TOKEN: 'hidden', TMPDIR: join(work, 'absent') };
      const up = await skein(['up', ...file, '--build-memory', '256Mi'], { kubeconfig, env });
      assert.equal(up.code, 0, up.output);
      const script = 'cat /report /once; stat -c %a /text; cat /text';
      const { output } = await skein(['exec', '-T', '--project-name', 'shop'], {
        kubeconfig,
        last: ['app', 'sh', '-c', script],
      });
      return output.split('\n');
    }
    const [report, once, ...rest] = await deploy('one');
    assert.equal(report, `${process.arch === 'x64' ? 'amd64' : process.arch} hidden`);
    assert.match(once ?? '', /^[\da-f-]{36}$/);
    assert.deepEqual(rest, ['755', 'one']);
    assert.deepEqual(await deploy('two'), [report, once, '755', 'two']);

    const build = async (...flags: string[]) =>
      (await skein(['build', ...(await project(`FROM ${BASE}`)), '--build-memory', '256Mi', ...flags], { kubeconfig }))
        .output;
    assert.match(await build('--build-disk', '9000Gi'), /--build-disk may be at most 10/);
    await fault.begin();
    // Another limit needs a new cache.
    assert.match(await build('--build-disk', '1Gi'), /h1 cannot build: .*the disk is read-only/);
    const warned = await skein([
      'access',
      'grant',
      'bob',
      '-p',
      'shop',
      '--build',
      node(),
      '-o',
      join(work, 'bob.yaml'),
    ]);
    assert.match(warned.output, /Warning: h1 cannot build: .*the disk is read-only/);
  });

  it("builds another service's image first if that is a context, with the arguments of the command line, and equal builds once", async () => {
    const common = { build: { dockerfile_inline: `FROM ${BASE}\nARG WORD\nRUN echo "$$WORD" >/word` }, scale: 0 };
    const app = { build: { context: 'app', additional_contexts: { parent: 'service:common' } } };
    const output = await builds('FROM parent\nRUN tr a-z A-Z </word', {
      top: { services: { app, common, twin: app } },
      flags: ['--build-arg', 'WORD=inherited', 'app', 'twin'],
    });
    assert.match(output, /^INHERITED$/m);
    assert.deepEqual(output.match(/^\w+(?=: building)/gm), ['common', 'app']);
    const manifest = (name: string) => cluster.kubectlMust(1, ['get', '--raw', `/v2/shop/${name}/manifests/latest`]);
    assert.equal(await manifest('twin'), await manifest('app'));
  });
});
