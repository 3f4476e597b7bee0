package io.github.locksteptx.internal;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;

/** Decodes request bodies, with errors that name the field. */
final class Json {
    /** For the protocol's own messages, which must not depend on the application's Jackson settings. */
    static final ObjectMapper PROTOCOL = new ObjectMapper();

    private Json() { }

    static <T> T read(ObjectMapper mapper, String name, byte[] json, JavaType type) {
        try {
            // By default Jackson would truncate an amount of 1.5 to 1.
            T value = mapper.readerFor(type).with(DeserializationFeature.FAIL_ON_TRAILING_TOKENS)
                    .without(DeserializationFeature.ACCEPT_FLOAT_AS_INT).readValue(json);
            if (value == null) {
                throw ProtocolException.invalid(name, "must not be null");
            }
            return value;
        } catch (JsonProcessingException e) {
            StringBuilder field = new StringBuilder(name);
            if (e instanceof JsonMappingException mapping) {
                mapping.getPath().forEach(step -> field.append(step.getFieldName() == null ? "[" + step.getIndex() + "]" : "." + step.getFieldName()));
            }
            throw ProtocolException.invalid(field.toString(), e.getOriginalMessage());
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
