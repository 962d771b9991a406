/** An admission webhook for a pod. Its arguments are the port and the folder of a TLS Secret. */
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { json } from 'node:stream/consumers';
import type { Json } from '../../../framework/http.js';
import { NAMED_ANSWERS, type Answer, type AnswerName } from '../../../hook/answers.js';

const [port, folder] = process.argv.slice(2);
const tls = { cert: readFileSync(`${folder}/tls.crt`), key: readFileSync(`${folder}/tls.key`) };

async function review(path: string, { apiVersion, kind, request }: Json): Promise<string> {
  const answer: Answer = NAMED_ANSWERS[new URL(path, 'https://webhook').pathname.slice(1) as AnswerName];
  return JSON.stringify({ apiVersion, kind, response: { uid: request.uid, ...(await answer(request)) } });
}

createServer(tls, (request, response) => {
  json(request)
    .then((body) => review(request.url ?? '', body))
    .then((text) => response.setHeader('Content-Type', 'application/json').end(text))
    .catch((error: unknown) => response.writeHead(500).end(String(error)));
}).listen(Number(port));
