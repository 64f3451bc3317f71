"""Where commands read a cluster from: the API server, files, an application's manifests or a sysdump."""
