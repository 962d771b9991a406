FROM busybox:skein
VOLUME /data/log
STOPSIGNAL SIGQUIT
EXPOSE 80
HEALTHCHECK --interval=1s CMD touch /data/log/healthy
