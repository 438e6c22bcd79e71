"""S3 error responses. Codes and statuses are those of the Amazon S3 API reference."""

from collections.abc import Mapping

from vastskyd.objects import errors

_ERRORS = {
    "AccessDenied": (403, "Access denied."),
    "AccessForbidden": (403, "The bucket's CORS configuration does not allow this request."),
    "AuthorizationHeaderMalformed": (400, "The Authorization header is malformed."),
    "AuthorizationQueryParametersError": (400, "The presigned URL's parameters are malformed."),
    "BadDigest": (400, "The checksum does not match the data."),
    "BadRequest": (400, "The HTTP request is malformed."),
    "BucketAlreadyOwnedByYou": (409, "The bucket already exists."),
    "BucketNotEmpty": (409, "The bucket is not empty."),
    "EntityTooLarge": (400, "The upload exceeds the maximum size."),
    "EntityTooSmall": (400, "Every part except the last must be at least 5 MiB."),
    "IllegalVersioningConfigurationException": (400, "The versioning configuration is invalid."),
    "IncompleteBody": (400, "The body does not have the declared length."),
    "InsufficientStorage": (507, "The store is out of space."),
    "InternalError": (500, "The server encountered an internal error."),
    "InvalidAccessKeyId": (403, "The access key ID does not exist."),
    "InvalidArgument": (400, "An argument is invalid."),
    "InvalidBucketName": (400, "The bucket name is invalid."),
    "InvalidBucketState": (409, "The request is not valid in the bucket's state."),
    "InvalidDigest": (400, "The Content-MD5 header is invalid."),
    "InvalidPart": (400, "A part does not exist, or its ETag or checksum does not match."),
    "InvalidPartOrder": (400, "The parts are not in ascending order."),
    "InvalidPolicyDocument": (400, "The policy of the form is invalid."),
    "InvalidRange": (416, "The requested range is not satisfiable."),
    "InvalidRequest": (400, "The request is invalid."),
    "InvalidRetentionPeriod": (400, "The retention period must be from 1 day to 100 years."),
    "InvalidTag": (400, "A tag is invalid."),
    "InvalidURI": (400, "The URI cannot be parsed."),
    "KeyTooLongError": (400, "The key is longer than 1024 bytes."),
    "MalformedPOSTRequest": (400, "The body is not well-formed multipart/form-data."),
    "MalformedPolicy": (400, "The bucket policy is invalid."),
    "MalformedTrailerError": (400, "The trailer is malformed."),
    "MalformedXML": (400, "The XML is not well-formed or does not match the schema."),
    "MaxMessageLengthExceeded": (400, "The request body is too large."),
    "MaxPostPreDataLengthExceededError": (400, "The fields of the form are too large."),
    "MetadataTooLarge": (400, "The metadata headers exceed the maximum size."),
    "MethodNotAllowed": (405, "The method is not allowed for this resource."),
    "MissingContentLength": (411, "The Content-Length header is required."),
    "NoSuchBucket": (404, "The bucket does not exist."),
    "NoSuchBucketPolicy": (404, "The bucket has no policy."),
    "NoSuchCORSConfiguration": (404, "The bucket has no CORS configuration."),
    "NoSuchKey": (404, "The key does not exist."),
    "NoSuchLifecycleConfiguration": (404, "The bucket has no lifecycle configuration."),
    "NoSuchObjectLockConfiguration": (404, "The version has no such lock."),
    "NoSuchTagSet": (404, "The bucket has no tags."),
    "NoSuchUpload": (404, "The multipart upload does not exist."),
    "NoSuchVersion": (404, "The version does not exist."),
    "NotImplemented": (501, "This feature is not supported."),
    # s3fs recognizes a file that has changed by the word "pre-conditions".
    "ObjectLockConfigurationNotFoundError": (404, "The bucket does not have Object Lock."),
    "PreconditionFailed": (412, "At least one of the pre-conditions you specified did not hold"),
    "RequestHeaderSectionTooLarge": (400, "The request line or headers exceed the maximum size."),
    "RequestTimeTooSkewed": (403, "The request time differs too much from the server's time."),
    "RequestTimeout": (400, "The body did not arrive within the timeout."),
    "ServiceUnavailable": (503, "The store is temporarily unavailable."),
    "SignatureDoesNotMatch": (403, "The signature does not match. Check the secret key."),
    "SlowDown": (503, "The server has too many connections."),
    "XAmzContentSHA256Mismatch": (400, "The x-amz-content-sha256 header does not match the body."),
}


class S3Error(Exception):
    def __init__(
        self,
        code: str,
        message: str = "",
        headers: Mapping[str, str] | None = None,
        **elements: str | None,
    ) -> None:
        self.code = code
        self.status, default = _ERRORS[code]
        self.message = message or default
        self.headers = headers or {}
        self.elements = elements
        super().__init__(f"{code}: {self.message}")


def unsupported(feature: str) -> S3Error:
    return S3Error("NotImplemented", f"{feature} is not supported.")


_STORE_CODES: dict[type, str] = {
    errors.BucketExistsError: "BucketAlreadyOwnedByYou",
    errors.BucketNotEmptyError: "BucketNotEmpty",
    errors.BucketStateError: "InvalidBucketState",
    errors.InvalidArgumentError: "InvalidArgument",
    errors.InvalidPartError: "InvalidPart",
    errors.InvalidPartOrderError: "InvalidPartOrder",
    errors.KeyTooLongError: "KeyTooLongError",
    errors.NoObjectLockError: "InvalidRequest",
    errors.NoSpaceError: "InsufficientStorage",
    errors.NoSuchBucketError: "NoSuchBucket",
    errors.NoSuchKeyError: "NoSuchKey",
    errors.NoSuchUploadError: "NoSuchUpload",
    errors.NoSuchVersionError: "NoSuchVersion",
    errors.PartTooSmallError: "EntityTooSmall",
    errors.ProtectedError: "AccessDenied",
    errors.UnavailableError: "ServiceUnavailable",
}


def translate(error: Exception) -> S3Error:
    if isinstance(error, S3Error):
        return error
    if not isinstance(error, errors.StoreError):
        return S3Error("InternalError")
    headers = {}
    if isinstance(error, errors.NoSuchKeyError):
        headers["x-amz-delete-marker"] = "true" if error.marker else "false"
        if error.marker:
            headers["x-amz-version-id"] = error.marker.version_id
    codes = (_STORE_CODES[kind] for kind in type(error).__mro__ if kind in _STORE_CODES)
    return S3Error(next(codes, "InternalError"), str(error), headers)
