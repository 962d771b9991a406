/** Sends a message as plain-text mail. TLS is required, except on loopback and where the receiver waives it. */
import { once } from 'node:events';
import { connect } from 'node:net';
import MailComposer from 'nodemailer/lib/mail-composer';
import SMTPConnection from 'nodemailer/lib/smtp-connection';
import { hostOf, isLoopback, loginOf, type Receiver } from '../../../api/alerts/receiver.js';
import { abortReason } from '../../../base/clock.js';
import { CONNECT_OPTIONS } from './connection.js';
import { DeliveryError } from './failure.js';
import { MAX_BYTES, subjectOf, textOf } from './formats.js';
import type { Message } from './message.js';
import { trusting } from '../../../base/ca-bundle.js';

const MAX_ANSWER_BYTES = 65_536;

export const mailOf = (message: Message, receiver: Receiver): Promise<Buffer> =>
  new MailComposer({
    from: receiver.from,
    to: [...receiver.to],
    subject: subjectOf(message, receiver),
    text: textOf(message, MAX_BYTES.smtp),
    headers: { 'Auto-Submitted': 'auto-generated' },
    disableFileAccess: true,
    disableUrlAccess: true,
  })
    .compile()
    .build();

export async function sendMail(receiver: Receiver, message: Message, signal: AbortSignal): Promise<void> {
  const { url, ca, from, to } = receiver;
  const [host, secure, login] = [hostOf(url), url.protocol === 'smtps:', loginOf(url)];
  const port = Number(url.port) || (secure ? 465 : 587);
  const isPlain = receiver.isPlaintext || (isLoopback(url) && ca === undefined);
  const mail = await mailOf(message, receiver);
  // The socket is made here so that the deadline can end it at any stage.
  const socket = connect({ host, port, ...CONNECT_OPTIONS }).on('error', () => undefined);
  const smtp = new SMTPConnection({
    connection: socket,
    // On a host without a domain the default is `[127.0.0.1]`, which some relays refuse.
    name: from.slice(from.lastIndexOf('@') + 1),
    host,
    port,
    secure,
    ignoreTLS: isPlain,
    requireTLS: !isPlain,
    tls: trusting(ca),
    maxResponseSize: MAX_ANSWER_BYTES,
  });
  try {
    await once(socket, 'connect', { signal });
    const refused = await new Promise<number>((resolve, reject) => {
      signal.addEventListener('abort', () => reject(abortReason(signal)), { once: true });
      smtp.on('error', reject).on('end', () => reject(new DeliveryError('the connection was closed')));
      const send = () =>
        smtp.send({ from, to: [...to] }, mail, (error, info) =>
          error ? reject(error) : resolve(info?.rejected.length ?? 0),
        );
      smtp.connect((error) => {
        if (error) reject(error);
        else if (login) smtp.login(login, (refusal) => (refusal ? reject(refusal) : send()));
        else send();
      });
    });
    smtp.quit();
    if (refused > 0) throw new DeliveryError(`it refused ${refused} of ${to.length} recipients`, { isPartial: true });
  } finally {
    smtp.close();
    socket.destroy();
  }
}
