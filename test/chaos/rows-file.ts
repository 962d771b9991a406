/** A database as small as can be: it appends each row to a file, forces it to the disk and answers. */
import { request } from 'node:http';
import { stringify } from 'yaml';
import type { Engine, Place } from './engine.js';

const TIMEOUT_MS = 2_000;

const APPEND = `#!/bin/sh
printf '%s\\n' "$QUERY_STRING" | dd of=/data/rows oflag=append conv=notrunc,fsync 2>/dev/null && printf 'Content-Type: text/plain\\r\\n\\r\\nok'
`;
const START = `mkdir -p /www/cgi-bin && printf '%s' "$APPEND" >/www/cgi-bin/append && chmod +x /www/cgi-bin/append
touch /data/rows && ln -sf /data/rows /www/rows && trap exit TERM && httpd -f -p 8080 -h /www & wait`;

const SERVICE = {
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'database' },
  spec: { type: 'NodePort', selector: { app: 'database' }, ports: [{ port: 8080 }] },
};
const STATEFUL_SET = {
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name: 'database' },
  spec: {
    serviceName: 'database',
    selector: { matchLabels: { app: 'database' } },
    template: {
      metadata: { labels: { app: 'database' } },
      spec: {
        terminationGracePeriodSeconds: 2,
        containers: [
          {
            name: 'main',
            image: 'busybox:skein',
            command: ['sh', '-c', START],
            env: [{ name: 'APPEND', value: APPEND }],
            readinessProbe: { httpGet: { path: '/rows', port: 8080 }, periodSeconds: 1 },
            volumeMounts: [{ name: 'data', mountPath: '/data' }],
          },
        ],
      },
    },
    volumeClaimTemplates: [
      {
        // It fails over by itself, which the checks of `Database` expect.
        metadata: { name: 'data', annotations: { 'volumes.skein.dev/max-loss-seconds': '60' } },
        spec: {
          storageClassName: 'skein-replicated',
          accessModes: ['ReadWriteOnce'],
          resources: { requests: { storage: '64Mi' } },
        },
      },
    ],
  },
};

export const rowsFile: Engine = {
  statefulSet: 'database',
  manifest: () => Promise.resolve([SERVICE, STATEFUL_SET].map((object) => stringify(object)).join('---\n')),
  commit: async (place, number) => (await textAt(place, `/cgi-bin/append?${number}`)) === 'ok',
  async rows(place) {
    const text = await textAt(place, '/rows');
    return text.split('\n').filter(Boolean).map(Number);
  },
};

function textAt({ address, port }: Place, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const sent = request(`http://${address}:${port}${path}`, { timeout: TIMEOUT_MS }, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
      response.on('error', reject);
      response.on('end', () =>
        response.statusCode === 200 ? resolve(text) : reject(new Error(`the database answered ${response.statusCode}`)),
      );
    });
    sent.on('timeout', () => sent.destroy(new Error('no answer in time')));
    sent.on('error', reject);
    sent.end();
  });
}
