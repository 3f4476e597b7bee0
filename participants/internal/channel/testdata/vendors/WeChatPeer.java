import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.reflect.TypeToken;
import com.wechat.pay.java.core.RSAPublicKeyConfig;
import com.wechat.pay.java.core.auth.WechatPay2Credential;
import com.wechat.pay.java.core.auth.WechatPay2Validator;
import com.wechat.pay.java.core.cipher.AeadAesCipher;
import com.wechat.pay.java.core.cipher.RSASigner;
import com.wechat.pay.java.core.cipher.RSAVerifier;
import com.wechat.pay.java.core.http.HttpClient;
import com.wechat.pay.java.core.http.HttpHeaders;
import com.wechat.pay.java.core.http.HttpRequest;
import com.wechat.pay.java.core.http.HttpResponse;
import com.wechat.pay.java.core.http.JsonRequestBody;
import com.wechat.pay.java.core.http.OriginalResponse;
import com.wechat.pay.java.core.notification.NotificationParser;
import com.wechat.pay.java.core.notification.RSAPublicKeyNotificationConfig;
import com.wechat.pay.java.core.notification.RequestParam;
import com.wechat.pay.java.core.util.PemUtil;
import com.wechat.pay.java.service.payments.jsapi.JsapiServiceExtension;
import com.wechat.pay.java.service.payments.jsapi.model.PrepayRequest;
import com.wechat.pay.java.service.payments.model.Transaction;
import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Method;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;

/** Signs and verifies with WeChat Pay's SDK. Reads one JSON request per line and sends nothing over the network. */
public final class WeChatPeer {
  private static final Gson GSON = new Gson();

  private final Map<String, String> in;
  private final RSAVerifier verifier;
  private final RSASigner signer;

  private WeChatPeer(Map<String, String> in) {
    this.in = in;
    verifier = new RSAVerifier(PemUtil.loadPublicKeyFromPath(in.get("verify_with")), in.get("key_id"));
    signer = new RSASigner(in.get("key_id"), PemUtil.loadPrivateKeyFromPath(in.get("sign_with")));
  }

  public static void main(String[] args) throws Exception {
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    PrintStream out = new PrintStream(System.out, true, UTF_8);
    for (String line; (line = lines.readLine()) != null; ) {
      WeChatPeer peer = new WeChatPeer(GSON.fromJson(line, new TypeToken<Map<String, String>>() {}.getType()));
      out.println(GSON.toJson(switch (peer.in.get("op")) {
        case "request" -> peer.request();
        case "response" -> peer.response();
        case "jsapi" -> peer.jsapi();
        default -> peer.callback();
      }));
    }
  }

  /** Verifies a request against the text that the SDK would sign, and returns the SDK's own header. */
  private Map<String, String> request() throws ReflectiveOperationException {
    WechatPay2Credential credential = new WechatPay2Credential(in.get("mchid"), signer);
    URI uri = URI.create(in.get("uri"));
    Method build = WechatPay2Credential.class.getDeclaredMethod("buildMessage", String.class, long.class, URI.class, String.class, String.class);
    build.setAccessible(true);
    Object message = build.invoke(credential, in.get("nonce_str"), Long.parseLong(in.get("timestamp")), uri, in.get("method"), in.get("body"));
    require(verifier.verify(in.get("serial_no"), (String) message, in.get("signature")));
    return Map.of("authorization", credential.getAuthorization(uri, in.get("method"), in.get("body")));
  }

  /** Repeats a JSAPI pre-order with the SDK, which must send the same request. Returns its arguments for wx.requestPayment. */
  private Map<String, String> jsapi() {
    HttpClient offline = new HttpClient() {
      @Override
      public <T> HttpResponse<T> execute(HttpRequest request, Class<T> type) {
        String body = ((JsonRequestBody) request.getBody()).getBody();
        if (!request.getUri().getPath().equals(in.get("uri")) || !JsonParser.parseString(body).equals(JsonParser.parseString(in.get("body")))) {
          throw new IllegalArgumentException("the SDK sends " + body + " to " + request.getUri());
        }
        return new HttpResponse.Builder<T>().serviceResponseType(type).originalResponse(new OriginalResponse.Builder()
            .request(request).statusCode(200).headers(Map.of()).contentType("application/json").body(in.get("response")).build()).build();
      }

      @Override
      public InputStream download(String url) {
        throw new UnsupportedOperationException(url);
      }
    };
    RSAPublicKeyConfig config = new RSAPublicKeyConfig.Builder().merchantId(in.get("mchid")).merchantSerialNumber(in.get("key_id"))
        .privateKeyFromPath(in.get("sign_with")).publicKeyFromPath(in.get("verify_with")).publicKeyId("unused").apiV3Key("0".repeat(32)).build();
    var out = new JsapiServiceExtension.Builder().config(config).httpClient(offline).build()
        .prepayWithRequestPayment(GSON.fromJson(in.get("body"), PrepayRequest.class));
    return Map.of("appId", out.getAppId(), "timeStamp", out.getTimeStamp(), "nonceStr", out.getNonceStr(), "package", out.getPackageVal(),
        "signType", out.getSignType(), "paySign", out.getPaySign());
  }

  /** Verifies a response and signs it again. */
  private Map<String, String> response() {
    require(new WechatPay2Validator(verifier).validate(new HttpHeaders(in), in.get("body")));
    return signed(in.get("body"));
  }

  /** Verifies and decrypts a callback, then encrypts and signs it again. */
  private Map<String, String> callback() throws Exception {
    String key = Files.readString(Path.of(in.get("api_key_file"))).strip();
    Transaction transaction = new NotificationParser(new RSAPublicKeyNotificationConfig.Builder()
        .publicKeyFromPath(in.get("verify_with")).publicKeyId(in.get("key_id")).apiV3Key(key).build())
        .parse(new RequestParam.Builder().serialNumber(in.get("Wechatpay-Serial")).timestamp(in.get("Wechatpay-Timestamp"))
            .nonce(in.get("Wechatpay-Nonce")).signature(in.get("Wechatpay-Signature")).body(in.get("body")).build(), Transaction.class);
    JsonObject body = GSON.fromJson(in.get("body"), JsonObject.class);
    JsonObject resource = body.getAsJsonObject("resource");
    String nonce = "fromthesdk12";
    resource.addProperty("nonce", nonce);
    resource.addProperty("ciphertext", new AeadAesCipher(key.getBytes(UTF_8))
        .encrypt(resource.get("associated_data").getAsString().getBytes(UTF_8), nonce.getBytes(UTF_8), GSON.toJson(transaction).getBytes(UTF_8)));
    return signed(body.toString());
  }

  private Map<String, String> signed(String body) {
    String message = in.get("Wechatpay-Timestamp") + "\n" + in.get("Wechatpay-Nonce") + "\n" + body + "\n";
    return Map.of("body", body, "signature", signer.sign(message).getSign());
  }

  private static void require(boolean verified) {
    if (!verified) {
      throw new IllegalArgumentException("wrong signature");
    }
  }
}
