# Makes the certificates of forms.rs in the current directory: NAME.pem and NAME.key for each.
set -euo pipefail

HOST='subjectAltName=IP:127.0.0.1'
CA='basicConstraints=critical,CA:TRUE'

# Each certificate gets a key for P-256, unless a call of this function has made another one.
key() { # name, algorithm, options of `openssl genpkey`
  openssl genpkey -quiet -out "$1.key" -algorithm "${@:2}"
}
curve() { key "$1" EC -pkeyopt "ec_paramgen_curve:$2"; }

self_signed() { # name, options of `openssl req`
  [ -f "$1.key" ] || curve "$1" P-256
  openssl req -new -x509 -days 30 -key "$1.key" -subj "/CN=${CN:-$1}" -out "$1.pem" "${@:2}"
}

# Without extensions, these are the commands of PingCAP's manual. OpenSSL before 3.2 then writes X.509 version 1.
issue() { # name, issuer, extensions, options of `openssl x509`
  [ -f "$1.key" ] || cp common.key "$1.key"
  local extensions=()
  if [ -n "$3" ]; then
    printf '%b\n' "$3" >extensions
    extensions=(-extfile extensions)
  fi
  openssl req -new -key "$1.key" -subj "/CN=${CN:-$1}" |
    openssl x509 -req -days 30 -CA "$2.pem" -CAkey "$2.key" -CAcreateserial -out "$1.pem" "${extensions[@]}" "${@:4}"
}

# Makes NAME-ca with the given extensions, and NAME from it. The file of NAME has both.
through_intermediate() { # name, extensions of the intermediate CA, options of `openssl x509`
  curve "$1-ca" P-256
  issue "$1-ca" ca "${@:2}"
  issue "$1" "$1-ca" "$HOST"
  cat "$1-ca.pem" >>"$1.pem"
}

curve common P-256
self_signed ca
issue usual ca "$HOST"

issue version-1 ca ''
self_signed for-everything -addext "$HOST"
curve p521-ca P-521
self_signed p521-ca
curve p521 P-521
issue p521 p521-ca "$HOST"
issue p521-client p521-ca ''
issue sha512 ca "$HOST" -sha512
issue critical-policy ca "$HOST\ncertificatePolicies=critical,1.2.3.4"
issue any-usage ca "$HOST\nextendedKeyUsage=anyExtendedKeyUsage"
key ed25519 ED25519
issue ed25519 ca "$HOST"
# Like a key with 8,192 bits, `ring` cannot sign with this one, but it is much quicker to make.
key rsa-exponent-3 RSA -pkeyopt rsa_keygen_bits:2048 -pkeyopt rsa_keygen_pubexp:3
issue rsa-exponent-3 ca "$HOST"
through_intermediate chained "$CA"
through_intermediate permitted "$CA\nnameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0"
CN=ca self_signed namesake-ca
cat namesake-ca.pem ca.pem >two-namesakes.pem

# OpenSSL alone would reject these.
CN=ca issue same-subject ca "$HOST\nauthorityKeyIdentifier=none"
issue names-serial ca "$HOST\nauthorityKeyIdentifier=keyid,issuer:always"
cp ca.key renewed-ca.key
CN=ca self_signed renewed-ca
cp ca.key other-id-ca.key
CN=ca self_signed other-id-ca -addext subjectKeyIdentifier=01:02 -addext authorityKeyIdentifier=none
self_signed constrained-ca -addext 'nameConstraints=critical,permitted;DNS:example'
issue john.doe constrained-ca "$HOST"

through_intermediate below-non-signer "$CA\nkeyUsage=digitalSignature"
curve unconstrained-ca P-256
issue unconstrained-ca ca 'subjectKeyIdentifier=hash'
issue below-unconstrained unconstrained-ca "$HOST"
issue expired ca "$HOST" -days -1
issue foreign namesake-ca ''
issue sha1 ca "$HOST" -sha1
key rsa-1024 RSA -pkeyopt rsa_keygen_bits:1024
issue rsa-1024 ca "$HOST"
cp rsa-1024.key weak-ca.key
self_signed weak-ca
issue from-weak-ca weak-ca "$HOST"
curve k256-ca secp256k1
self_signed k256-ca
issue from-k256-ca k256-ca "$HOST"
issue code-signing ca "$HOST\nextendedKeyUsage=codeSigning"
issue only-server ca "$HOST\nextendedKeyUsage=serverAuth"
issue only-client ca "$HOST\nextendedKeyUsage=clientAuth"
issue unknown-critical ca "$HOST\n1.2.3.4=critical,ASN1:NULL"
# webpki does not verify SHA-512 with P-256, so OpenSSL decides on these two.
CN=ca issue same-subject-sha512 ca "$HOST\nauthorityKeyIdentifier=none" -sha512
self_signed code-signing-ca -addext extendedKeyUsage=codeSigning
issue from-code-signing-ca code-signing-ca "$HOST" -sha512
through_intermediate below-version-1 ''
through_intermediate below-non-ca 'basicConstraints=CA:FALSE'
through_intermediate below-expired "$CA" -days -1
issue from-expired-ca below-expired-ca "$HOST"
through_intermediate below-code-signing "$CA\nextendedKeyUsage=codeSigning"
through_intermediate excluded "$CA\nnameConstraints=critical,excluded;IP:127.0.0.0/255.0.0.0"

CN=localhost issue no-host ca 'basicConstraints=CA:FALSE'
issue named ca 'subjectAltName=DNS:pd-1,DNS:*.peer.example,DNS:x*.part.example,IP:::1'
