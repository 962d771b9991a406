"""A mail server on loopback for test/release/alerts.test.ts. It prints each mail as a line of JSON.

Usage: smtp-server.py PORT plain|starttls|tls CERTIFICATE KEY PASSWORD
With TLS it requires the login `skein`. It refuses recipients whose names begin with `nobody`.
"""
import email
import email.policy
import json
import signal
import ssl
import sys

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

port, mode, certificate, key, password = sys.argv[1:]


class Printer:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith('nobody'):
            return '550 no such user'
        envelope.rcpt_tos.append(address)
        return '250 OK'

    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        fields = {'to': envelope.rcpt_tos, 'subject': mail['subject'], 'text': mail.get_content()}
        print(json.dumps(fields), flush=True)
        return '250 OK'


def authenticate(server, session, envelope, mechanism, login):
    return AuthResult(success=(login.login, login.password) == (b'skein', password.encode()), handled=False)


context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
context.load_cert_chain(certificate, key)
with_login = {'authenticator': authenticate, 'auth_required': True}
settings = {
    'plain': {},
    'starttls': {'tls_context': context, 'require_starttls': True, **with_login},
    'tls': {'ssl_context': context, 'auth_require_tls': False, **with_login},
}[mode]
Controller(Printer(), hostname='127.0.0.1', port=int(port), **settings).start()
print('ready', flush=True)
signal.pause()
