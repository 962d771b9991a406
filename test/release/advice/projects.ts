/** Scheduled jobs, host names and moving tags of a Compose project. */
import type { Suite } from './case.js';

const IMAGE = '127.0.0.1:5000/shop:1';

function up(app: object): string {
  const services = { app: { image: IMAGE, command: 'sleep 9999', stop_grace_period: '0s', ...app } };
  return `mkdir -p shop; cat >shop/compose.json <<'END'\n${JSON.stringify({ name: 'shop', services })}\nEND\nskein up -f shop/compose.json\n`;
}

const publish = (version: number) => `
  docker run --name draft --network none busybox:skein sh -c 'echo ${version} >/version'
  docker commit draft ${IMAGE}; docker rm draft; docker push ${IMAGE}\n`;

const DAILY = { 'x-skein': { schedule: '@daily' } };

export const projects: Suite = {
  hosts: 1,
  cases: [
    {
      when: 'a scheduled job fails',
      provoke: `echo '{version: 0.1, storage: {inmemory: {}}, http: {addr: "127.0.0.1:5000"}}' >registry.yaml
        docker-registry serve registry.yaml >/dev/null 2>&1 &
        until ss -Hltn | grep -q :5000; do sleep 0.1; done
        ${publish(1)}${up({ ...DAILY, command: 'cat /missing' })}skein -p shop run -d app`,
      expect: { ScheduledRunFailed: [/CronJob shop\/app has failed/, /runs it now/] },
      fix: `printed 'skein -p shop logs' | grep /missing\n${up({ ...DAILY, command: 'true' })}printed 'skein -p shop run'`,
    },
    {
      when: 'the time of a scheduled job has passed while the cluster was down',
      // No daily time lies within the last 10 minutes and 12 hours ahead. An earlier case's run would make up for it.
      provoke: `at="0 $(date -u -d '12 hours' +%-H) * * *"
        command kubectl -n shop delete jobs --all
        command kubectl -n shop patch cronjob app -p '{"spec": {"schedule": "'"$at"'"},
          "metadata": {"annotations": {"compose.skein.dev/scheduled-since": "2020-01-01T00:00:00Z active UTC '"$at"'"}}}'`,
      expect: { ScheduledRunMissed: [/was due at/, /runs it now/] },
      fix: 'printed skein',
    },
    {
      when: 'a host name gets no certificate',
      provoke: `command kubectl -n kube-system create configmap skein-acme --from-literal=server=https://127.0.0.1:1/dir
        ${up({ command: 'httpd -f', 'x-skein': { host: 'shop.lan', port: 80 } })}`,
      expect: { CertificateMissing: [/no certificate for shop\.lan.*ECONNREFUSED/, /`tls: false`/] },
      fix: up({ command: 'httpd -f', 'x-skein': { host: 'shop.lan', port: 80, tls: false } }),
    },
    {
      when: 'a tag has moved',
      provoke: `${publish(2)}skein outdated --alerts on`,
      expect: { ImageOutdated: [/newer image of 127\.0\.0\.1:5000\/shop:1/, /skein update/] },
      fix: 'printed skein; skein outdated --alerts off',
    },
    {
      when: 'a scheduled update gets a broken image',
      provoke: `${up({ command: `sh -c 'grep -qv 3 /version && sleep 9999'`, 'x-skein': { update: '* * * * *' } })}${publish(3)}`,
      expect: { ImageUpdateFailed: [/was not updated.*exited with 1/, /tries again/] },
      fix: `${publish(4)}printed skein`,
    },
  ],
};
