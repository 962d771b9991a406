// Prints a page, or a JavaScript expression over the JSON `o` that the API of KUBECONFIG returns. Fails unless the status is 200.
//
//   node get.mjs http://…
//   node get.mjs https://… EXPRESSION
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import { runInNewContext } from 'node:vm';
import { credentialsIn } from './credentials.mjs';

const [url, expression] = process.argv.slice(2);
const options = { agent: false, signal: AbortSignal.timeout(5000) };
try {
  const request = expression
    ? https.get(url, { ...options, ...credentialsIn(process.env.KUBECONFIG) })
    : http.get(url, options);
  const [response] = await once(request, 'response');
  const body = await text(response);
  if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}`);
  console.log(expression ? String(runInNewContext(expression, { o: JSON.parse(body) })) : body.trim());
} catch (error) {
  console.error(`${url}: ${String(error)}`);
  process.exit(1);
}
