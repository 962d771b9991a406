/** Why a delivery failed. The text holds only codes, because an error or an answer may quote the URL or a password. */
export class DeliveryError extends Error {
  readonly code = 'ERR_DELIVERY';

  constructor(
    message: string,
    readonly more: {
      /** The receiver asked for this pause. */
      readonly retryAfterMs?: number;
      /** Some recipients got the message, so it is not sent again. */
      readonly isPartial?: boolean;
    } = {},
  ) {
    super(message);
  }
}

const MEANINGS = new Map([
  ['ECONNREFUSED', 'the connection was refused'],
  ['ECONNRESET', 'the connection was closed'],
  ['ENOTFOUND', 'the host name was not found'],
  ['EAI_AGAIN', 'the host name could not be resolved'],
  ['EAUTH', 'the login was refused'],
  ['ETLS', 'the server offers no working STARTTLS'],
  ['EENVELOPE', 'the sender or the recipients were refused'],
  ['EMESSAGE', 'the mail was refused'],
  ['ESOCKET', 'the connection or its TLS handshake failed'],
]);

export function deliveryError(error: unknown): DeliveryError {
  if (error instanceof DeliveryError) return error;
  const { code, responseCode } = (error ?? {}) as { code?: unknown; responseCode?: unknown };
  const name = typeof code === 'string' && /^[A-Z0-9_]{1,64}$/.test(code) ? code : 'no code';
  const meaning = MEANINGS.get(name) ?? (/CERT|SIGNATURE/.test(name) ? 'the certificate is not trusted' : 'it failed');
  return new DeliveryError(`${meaning} (${name}${typeof responseCode === 'number' ? `, SMTP ${responseCode}` : ''})`);
}
