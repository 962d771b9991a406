"""Each request adds a row and increments a key. The answer is the version and both counts."""
import signal, sys, threading
from http.server import BaseHTTPRequestHandler, HTTPServer
import psycopg2, psycopg2.pool, redis

pool = psycopg2.pool.SimpleConnectionPool(0, 4, host='db', user='postgres')
pool.minconn = 2
keys = redis.Redis('kv')


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        keys.ping()
        connection = pool.getconn()
        try:
            with connection, connection.cursor() as cursor:
                cursor.execute('insert into notes default values; select count(*) from notes')
                rows = cursor.fetchone()[0]
        finally:
            pool.putconn(connection)
        body = f'{sys.argv[1]} {rows} {keys.incr("visits")}'.encode()
        self.send_response(200)
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)


server = HTTPServer(('', 8000), Handler)
signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
server.serve_forever()
