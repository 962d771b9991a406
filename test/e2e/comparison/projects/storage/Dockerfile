FROM busybox:skein
RUN for name in named bare declared outer/inner host/inner foreign/inner; do \
      mkdir -p /data/$name && echo seed >/data/$name/seed; \
    done && chown -R 70:71 /data/named
VOLUME /data/declared /data/outer/inner /data/host/inner /data/foreign/inner
