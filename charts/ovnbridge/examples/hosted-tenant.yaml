# A tenant cluster that uses the databases of hosted-management.yaml. See docs/install/hosted.md
installMode: dataPlaneOnly
externalOvnCentral: {nbEndpoint: 192.0.2.10, sbEndpoint: 192.0.2.10}
